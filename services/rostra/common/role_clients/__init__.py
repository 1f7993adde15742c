"""One client class for each service. It takes a channel, returns domain values and raises ``rostra.errors``. The clients of a
catalog also take ``rostra.views.servers.Servers``, which chooses the server.

``access``              AclService: the records of access control
``access_replication``  AclReplicationService: copies ACL records from the primary datacenter
``agent``               AgentService: the services and checks of one node, and its agent
``agentless``           AgentlessService: the same for a virtual node
``heartbeat_outbox``    buffers a replica's heartbeats until they are delivered; ``heartbeat_calls`` orders its single calls
``catalog``             CatalogService: single reads and writes
``topic_lists``         CatalogStreamService: large lists without a view
``catalog_stream``      CatalogStreamService: the Write and Watch streams; ``messages`` and ``token_messages`` are the values on them
``console``             ConsoleService: current problems, their start times, and recent changes
``queries``             QueryService: stores and executes prepared queries
``snapshot``            SnapshotService: saves and restores a catalog
``consensus``           ConsensusService: the replicated log
``gossip``              GossipService: members, events, keys, coordinates
``events``              EventService: the user events that reached a node
``dns``                 DnsService: queries in DNS wire format, explanations of responses
``keys``                KeyValueService: keys and transactions
``sessions``            SessionService: creates, renews and destroys sessions
``maintenance``         MaintenanceService: sets the maintenance mode of another node
``secrets``             SecretsService: rotates the gossip key, the CA and the backup key of a secure cluster
``links``               LinkService: links between secure clusters
``calls``               the common part of single calls: header, request ID, time limit, errors
``held``                a channel whose calls wait for a role that is being replaced
``streams``             the common part of clients of bidirectional streams
"""
