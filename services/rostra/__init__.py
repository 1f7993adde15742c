"""Service discovery and cluster membership: a Consul-compatible agent as gRPC microservices.

Roles, which use each other only through the contracts in ``v1``:

``gossip``          members of the cluster, and which of them are alive
``consensus``       the replicated log (Raft)
``catalog``         nodes, services and checks: the state machine of the log
``local``           services and checks of this node
``dns``             DNS answers from the catalog
``gateway``         Consul's HTTP API; its process also runs ``xds``, with which any gRPC program finds services

Programs:

``agent``           runs roles in one process; with ``config``
``cli``             the commands

For Python programs that use an agent:

``client``          a typed client over HTTP, also for Consul; it imports nothing else of rostra
``testing``         a pytest plugin: agents, clusters and faults for tests

Shared by the roles:

``v1``              contracts, with their generated stubs; ``role_clients`` has a client for each
``model``           values; ``errors`` has all errors
``views``           local copies of catalog topics, which are kept up to date
``filters``         filter expressions
``backup``          the format of backup files
``rpc``             gRPC channels, doors, deadlines; ``tls`` has their certificates
``telemetry``       logs and metrics

``listening``       binds sockets
``client_tls``      TLS contexts for clients
``durable``         writes files that survive a power failure; ``locks`` locks their folder
``text_files``      decodes text files; ``base64_text`` decodes base64
``terminal``        the width of the terminal
``process_limits``       umask and limit of open files
``version``         the version, and the newest level of commands

``extend_path`` finds the packages of the other source roots, ``gateway`` and ``proto``, which have no such file. In an installed rostra,
all packages are in one folder.
"""

from pkgutil import extend_path

from rostra.version import VERSION

__path__ = extend_path(__path__, __name__)
__version__ = VERSION
