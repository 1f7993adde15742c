"""The gateway's gRPC port: the public methods of all services (docs/design/access-control.md#grpc-listeners).

``port``                builds the listener, and forwards calls to other processes; ``server_channel`` connects to any server
``home_channel``        connects to a server's own catalog, or to the server that it has fallen back to
``home_sessions``       keeps the default node of sessions during a fallback
``session_defaults``    the default lock delay and check of new sessions
``elections``           serves ``Elect`` with the views and any server
``near_agent``          resolves ``near = "_agent"`` in requests for lists
``http_rules``          applies the rules of the HTTP API, by the ``http_counterparts`` of each method
``default_token``       the token of calls without one
``view_reads``          serves watches, and stale or blocking reads, from the views; ``call_reader`` applies a call's permissions
``hub_reads``           the views for service instances
``key_watch``           one ``WatchKeys`` call; ``key_feed`` encodes each change once for all watchers
``gossip_servicer``     GossipService, filtered by the token
``consensus_servicer``  ConsensusService: the leader and the servers
``replica_servicer``    AgentService and sessions without a node; ``client_address`` selects a virtual node
``refused_writes``      passes refused registrations and heartbeats to the refusal log
``alternatives``        what to use instead of internal methods
"""
