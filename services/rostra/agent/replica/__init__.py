"""What DNS and the gateway need in a process that belongs to no node (docs/design/processes.md).

``directory``           the temporary directory for its certificate and token
``servers``          finds the servers by ``-servers``, then by their member list
``gossip_servicer``  GossipService, read from a server
``reports``          tells the leader that the replica is connected
``readiness``        when a balancer may send requests, and the time for which they are still answered after SIGTERM
"""
