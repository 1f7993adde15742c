"""The gRPC listeners of a process (docs/design/doors.md).

``doors``            the server port and the role doors, and how they recognise their callers; built from ``parts``
``rights``           asks a catalog about tokens at these doors; ``operators_servicer`` passes calls of older agents to it
``member_check``     with admission, these doors serve only members
``link_calls``       takes the calls of linked clusters to a catalog in another process
``dev_port``         the default port of a service that was started with ``-dev``
``public_door``      the gRPC port for clients
``view_reads``       serves watches and stale or blocking service reads there, from the views
``default_token``    the token of calls without one
``near_agent``       resolves ``near = "_agent"`` in requests for lists
``http_rules``       the rules of the HTTP API at that port, by the ``http_counterparts`` of each method
``gossip_servicer``  GossipService for clients: shows what their token may read
``consensus_servicer``  ConsensusService for clients: the leader and the servers
``alternatives``     what to use instead of the methods that the gRPC port does not serve
"""
