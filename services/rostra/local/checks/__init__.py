"""Runs health checks.

``kinds``           selects the ``Runner`` for a definition. Each kind has a module of its own, which ``kinds`` imports
``http``            HTTP check: the status code of a response
``h2ping``          HTTP/2 check: the response to a PING frame
``grpc_health``     gRPC check: the standard health protocol
``tcp``             TCP check: whether a connection succeeds
``udp``             UDP check: whether the host reports the port as unreachable
``script``          script check: the exit code of a command
``docker``          Docker check: a script in a container
``os_service``      OS service check: whether systemd reports the service as active
``alias``           alias check: the status of another service or node
``stored_results``  stores statuses across a restart
``outcome``         result of a run, and the ``Runner`` interface
``dialing``         name lookups, connections and Consul's texts for network errors
``http2``           the HTTP/2 client of HTTP and ping checks
``tunnel``          the TLS connection of a gRPC check
``docker_engine``   the client of the Docker Engine API

Statuses and output texts are Consul's, because people and applications read them
(https://developer.hashicorp.com/consul/docs/services/usage/checks). Tests compare them with a real agent.
"""
