"""The gateway role: Consul's HTTP API in front of rostra's services (docs/design/gateway.md).
Its entry point is ``rostra.agent.compose.gateway``.

Each directory imports only those above it:

``http``         request and response types, and their wire encoding
``reads``        reads from the views: cached responses and blocking queries
``api``          the endpoints, one directory for each subject
``status``       evaluates whether a node and its cluster are healthy
``console``      ``/v1/console`` and the web console
``server``       sockets and connections, and the steps of a request
``grpc_port``    the gRPC port for clients

``traffic``      the requests, errors and latencies of the last minutes
``refusal_log``  logs refused registrations and heartbeats
``routes``       collects the routes that ``api`` and ``console`` export; ``late_routes`` has those that are loaded at first use
``openapi``      the API description, and the page at ``/``
``role``         builds the gateway from its ``settings``; ``metrics`` has its Prometheus metrics
"""
