"""How the processes of a node know and reach each other (docs/design/processes.md).

``own``       this process: its description, and how it carries out an order
``link``      the stream from this process to the one with gossip
``relay``     the other end of these streams: passes orders on, and tells the servers which roles the node lacks
``roster``    the list of processes that the relay keeps
``sole_roles`` asks gossip whether another process runs consensus or local
``isolation`` when the node tells by gossip that it reaches no server
``hosts``     the addresses at which a server announces the ports of its other processes
``node``      the commands to the whole node, and NodeService
``server_roles`` the roles of a server, for other nodes
``metrics``   metrics in messages
``metrics_port`` the port for Prometheus, which several processes can share
``dns_lookups`` resolves a name in the process that has the DNS port
``waiting_port`` the health probes of a process that waits for admission or gossip
"""
