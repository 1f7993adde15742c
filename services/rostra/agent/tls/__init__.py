"""TLS for all listeners and for connections between agents (docs/design/access-control.md#tls).

``material``      reads and validates the files of one ``tls`` section
``certificates``  the current certificates of a process, with reload
``lifetimes``     when certificates expire, and whether that is soon (no I/O)
``expiry_watch``  reports certificates that expire soon, in the log, as metrics and in a gossip tag
``contexts``      TLS contexts for HTTPS, DNS over TLS and health checks
``credentials``   TLS credentials for gRPC, and its versions and cipher suites
``connector``     opens channels to other agents, with TLS if configured
``channel``       a gRPC channel whose connection can be replaced
``peer_check``    diagnoses why a TLS connection fails
``peer_names``    determines from a caller's certificate whether it is a server
``own_name``      checks that this process's certificate has the name that others expect
``authority``     creates CAs and certificates for ``rostra tls`` and for admission

Only the agent uses this package. It passes the roles what they need: an ``ssl.SSLContext``, gRPC credentials, or a
``rostra.common.rpc.channels.Connector``.
"""
