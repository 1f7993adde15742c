"""Runs health checks.

``kinds``          selects the ``Runner`` for a definition. Each kind has a module of its own, which ``kinds`` imports
``stored_results``   stores statuses across a restart
``outcome``        result of a run, and the ``Runner`` interface
``dialing``        name lookups, connections and Consul's texts for network errors
``tunnel``         the TLS connection of a gRPC check
``docker_engine``  the client of the Docker Engine API
``alias``          the status of another service or node

Statuses and output texts are Consul's, because people and applications read them
(https://developer.hashicorp.com/consul/docs/services/usage/checks). Tests compare them with a real agent.
"""
