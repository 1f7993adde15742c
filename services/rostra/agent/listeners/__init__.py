"""The internal gRPC listeners of a process (docs/design/access-control.md#grpc-listeners). The port for clients is
``rostra.gateway.grpc_port``.

The *server port* (8300) serves other nodes. A *role listener* serves the other processes of the same node.

``listeners``     builds these listeners, and decides how they authenticate callers
``authorizer``    checks callers' tokens with a catalog
``member_check``  in a secure cluster, restricts these listeners to members
``link_calls``    forwards the calls of linked clusters to a catalog in another process
``dev_port``      access control for the default port of a service that was started with ``-dev``
"""
