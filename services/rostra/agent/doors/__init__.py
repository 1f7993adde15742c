"""The gRPC listeners of a process (docs/design/doors.md).

``doors``            the server port and the role doors, and how they recognise their callers; built from ``parts``
``rights``           asks a catalog about tokens at these doors; ``operators_servicer`` passes calls of older agents to it
``member_check``     with admission, these doors serve only members
``public_door``      the gRPC port for clients
``default_token``    the token of calls without one
``http_rules``       the rules of the HTTP API at that port, by the ``http_counterparts`` of each method
``gossip_servicer``  GossipService for clients: shows what their token may read
"""
