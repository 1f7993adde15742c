"""Support for replicas: DNS and gateway processes that belong to no node and do not gossip (docs/design/processes.md).

``directory``        the temporary directory for a replica's certificate and token
``servers``          finds the servers through ``-servers``, and then through their member list
``gossip_servicer``  implements GossipService by reading from a server
``reports``          reports to the leader that the replica is connected
``readiness``        decides when a load balancer may send requests, and drains them after SIGTERM
"""
