"""A control plane for gRPC's own resolver: any gRPC program finds a service as ``xds:///web`` (docs/design/gateway.md#xds).

In the order of the data, from the name that a program dials to the endpoints that it gets:

``servicer``          the method; ``client`` is one stream: it receives the requests, and has the responses
``session``           the protocol of a stream: what the client subscribed to, and which answers are due
``names``             parses the name, with the parser of the DNS role
``resources``         the types of responses; ``messages`` has those that never change: where the client asks for endpoints
``assignments``       the endpoints of each name in use, kept up to date and shared by its clients
``access``            what the token of a client may find
``endpoints``         selects the instances of a service that clients can use, with their weights and zones
``metrics``           metrics

All modules are pure except ``servicer``, ``client``, ``assignments``, ``access`` and ``metrics``.
"""
