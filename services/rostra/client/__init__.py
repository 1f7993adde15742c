"""A typed client for Python applications, over HTTP, for agents of rostra and Consul. It needs only the standard library::

    from rostra.client import Client, Service

    async with Client() as client:
        await client.agent.register(Service("web", port=8080))
        async for change in client.health.watch("web"):
            print(change.instances)

docs/guides/use/python.md has more.

``client``         ``Client``, the entry point; the modules below are its components
``agent``          services and checks of the agent's node
``catalog``        nodes and names of services
``health``         instances of services; ``choosing`` chooses one
``httpx``          transports that call a service by its name, and need httpx; ``retry_policy`` is their retry policy
``httpx2``         the same for httpx2
``keys``           keys and values; ``history`` reads and restores old ones, with ``transactions``; ``key_settings`` follows settings
``locks``          locks and elections, with ``sessions``
``stream``         registers an application without an agent, over gRPC; ``stream_calls`` has its calls, and needs grpcio; ``program`` has
                   its values
``values``         the dataclasses for arguments and results; ``arguments`` validates and converts arguments
``errors``         the exceptions
``sync``           the synchronous client, run by ``portal`` in one of the ``threads``
``serving``        registers servers in two lines

``watched_cache``  cached values that a watch keeps up to date, for ``choose`` and ``keys.settings``
``watching``       blocking queries
``http``           requests, timeouts and retries
``pool``           the connection pool; ``connection`` is one connection; ``forks`` protects them from forked children
``settings``       address, token and TLS, shared with the CLI
"""

from rostra.client.errors import (
    BadAnswer,
    BadSetting,
    ClientError,
    Conflict,
    Forbidden,
    LockLost,
    LockTaken,
    NotFound,
    NotReachable,
    OutcomeUnknown,
    Refused,
)
lazy from rostra.client.client import Client
lazy from rostra.client.values import (
    CRITICAL,
    PASSING,
    WARNING,
    Check,
    CheckResult,
    Difference,
    Entry,
    History,
    Instance,
    KeyChange,
    Known,
    KnownSettings,
    Node,
    Rollback,
    Service,
    ServiceChange,
    Status,
    Version,
)

__all__ = [
    "CRITICAL",
    "PASSING",
    "WARNING",
    "BadAnswer",
    "BadSetting",
    "Check",
    "CheckResult",
    "Client",
    "ClientError",
    "Conflict",
    "Difference",
    "Entry",
    "Forbidden",
    "History",
    "Instance",
    "KeyChange",
    "Known",
    "KnownSettings",
    "LockLost",
    "LockTaken",
    "Node",
    "NotFound",
    "NotReachable",
    "OutcomeUnknown",
    "Refused",
    "Rollback",
    "Service",
    "ServiceChange",
    "Status",
    "Version",
]
