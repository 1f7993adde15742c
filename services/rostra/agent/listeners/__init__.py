"""The internal gRPC listeners of a process (docs/design/doors.md). The port for clients is ``rostra.gateway.grpc_port``.

``listeners``            the server port and the role listeners, and how they recognise their callers
``authorizer``           asks a catalog about tokens at these listeners; ``operators_servicer`` passes calls of older agents to it
``member_check``     with admission, these listeners serve only members
``link_calls``       takes the calls of linked clusters to a catalog in another process
``dev_port``         the default port of a service that was started with ``-dev``
"""
