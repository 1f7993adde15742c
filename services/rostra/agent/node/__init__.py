"""How the processes of a node discover and call each other (docs/design/processes.md).

Every process keeps a stream to the gossip process, which lists them all and relays *orders* (such as reload or stop) between them.

``own``           this process: its description, and how it executes an order
``link``          the stream from this process to the gossip process
``relay``         the gossip end of these streams: forwards orders, and announces which of the node's roles are down
``roster``        the relay's list of processes
``sole_roles``    checks with gossip whether another process already runs consensus or local
``generations``   keeps a replaced consensus or local process from returning with old data
``isolation``     decides when the node announces by gossip that it cannot reach a server
``hosts``         the addresses at which a server announces the ports of its other processes
``node``          the commands that apply to the whole node, and NodeService
``server_roles``  reports the roles of a server to other nodes
``metrics``       converts metrics to and from messages
``metrics_port``  the port for Prometheus, which several processes can share
``dns_lookups``   resolves a name in the process that has the DNS port
``waiting_port``  serves health probes while a process waits for admission or gossip
"""
