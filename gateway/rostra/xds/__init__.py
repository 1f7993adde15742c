"""An xDS control plane for gRPC's built-in resolver: any gRPC application finds a service as ``xds:///web`` (docs/design/gateway.md#xds).

The modules, in data flow order from the name that an application dials to the endpoints that it gets:

``servicer``     the gRPC method; ``client`` handles one stream
``session``      the protocol state of a stream: what the client has subscribed to, and which responses are due
``names``        parses the name, with the parser of the DNS role
``resources``    the resource types; ``messages`` builds the static listeners and clusters that lead a client to the endpoints
``assignments``  the endpoints of each name in use, kept up to date and shared by its clients
``access``       what a client's token may discover
``endpoints``    selects the instances of a service that clients can use, with their weights and zones
``metrics``      Prometheus metrics

All modules are pure except ``servicer``, ``client``, ``assignments``, ``access`` and ``metrics``.
"""
