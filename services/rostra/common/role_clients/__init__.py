"""One client class for each service. It takes a channel, returns domain values and raises ``rostra.errors``.

``access``            AclService: the records of access control
``agent``             AgentService: the services and checks of one node, and its agent
``catalog``           CatalogService: single reads and writes
``catalog_stream``    CatalogStreamService: the Write and Watch streams
``console``           ConsoleService: what is wrong, since when, and what changed
``queries``           QueryService: stores and executes prepared queries
``snapshot``          SnapshotService: saves and restores a catalog
``consensus``         ConsensusService: the replicated log
``gossip``            GossipService: members, events, keys, coordinates
``events``            EventService: the user events that reached a node
``dns``               DnsService: queries in DNS wire format, explanations of answers
``streams``           the common part of clients of bidirectional streams
"""
