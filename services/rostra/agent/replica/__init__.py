"""What DNS and the gateway need in a process that belongs to no node (docs/design/replicas.md).

``folder``           the temporary folder for its certificate and token
``servers``          finds the servers by ``-servers``, then by their member list
``gossip_servicer``  GossipService, read from a server
``agent_servicer``   AgentService and EventService: describes the process, and refuses what needs a node
``readiness``        when a balancer may send requests, and the time for which they are still answered after SIGTERM
"""
