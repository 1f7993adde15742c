"""TLS for all listeners and for connections between agents (docs/design/tls.md).

``material``      reads and checks the files of one ``tls`` section
``certificates``  the current certificates of a process, with reload
``lifetimes``     when certificates end, and whether that is soon; pure
``expiry_watch``  reports certificates that end soon: log, metrics, gossip tag
``contexts``      TLS contexts for HTTPS, DNS over TLS and health checks
``credentials``   TLS credentials for gRPC, and its versions and cipher suites
``connector``     opens channels to other agents, with TLS if configured
``channel``       a gRPC channel whose connection can be replaced
``peer_check``    finds out why a TLS connection fails
``peer_names``    tells from a caller's certificate whether it is a server
``authority``     creates authorities and certificates for ``rostra tls`` and for admission

Only the agent uses this package. It passes the roles what they need: an ``ssl.SSLContext``, gRPC credentials, or a
``rostra.common.rpc.channels.Connector``.
"""
