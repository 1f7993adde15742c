"""The definition of a health check, and the kinds of checks. The catalog, the agents, the configuration and the gateway read this one list.

A new kind needs a field in ``CheckDefinition``, a row at the end of ``CHECK_KINDS``, the same field in catalog.proto, and a runner in
``rostra.local.checks.kinds``.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from msgspec import Struct


class CheckDefinition(Struct, frozen=True, gc=False):
    """How to run a check. Durations are in seconds. A check that an agent runs has exactly one kind."""

    http: str = ""
    method: str = ""
    header: Mapping[str, tuple[str, ...]] = {}
    body: str = ""
    tcp: str = ""
    tcp_use_tls: bool = False
    udp: str = ""
    grpc: str = ""
    grpc_use_tls: bool = False
    h2ping: str = ""
    h2ping_plaintext: bool = False
    ttl_s: float = 0.0
    args: tuple[str, ...] = ()
    docker_container_id: str = ""
    shell: str = ""
    alias_node: str = ""
    alias_service: str = ""
    os_service: str = ""
    interval_s: float = 0.0
    timeout_s: float = 0.0
    deregister_critical_service_after_s: float = 0.0
    tls_server_name: str = ""
    tls_skip_verify: bool = False
    success_before_passing: int = 0
    failures_before_critical: int = 0
    failures_before_warning: int = 0
    disable_redirects: bool = False
    output_max_size: int = 0


NO_DEFINITION: Final = CheckDefinition()


class CheckKind(NamedTuple):
    """A kind of check. A check is of this kind if ``field`` of its definition is set."""

    field: str
    """The name in ``CheckDefinition``. The configuration key is the same without the unit: ``ttl`` for ``ttl_s``."""
    type: str
    """The check's ``Type`` in Consul's API."""
    is_run: bool
    """Whether an agent runs the check at an interval. A TTL check is updated by its service. An alias check follows other checks."""
    api_name: str = ""
    """The field in Consul's API. Empty if the value is not a string; the gateway and the configuration then declare the field
    themselves."""
    summary: str = ""
    """The help text of the configuration key."""
    level: int = 1
    """The command level that all servers must understand before the field may be in the log (``rostra.common.model.commands``)."""


CHECK_KINDS: Final = (
    CheckKind("ttl_s", "ttl", is_run=False),
    CheckKind("http", "http", is_run=True, api_name="HTTP", summary="URL of an HTTP check."),
    CheckKind("grpc", "grpc", is_run=True, api_name="GRPC", summary="host:port[/service] of a gRPC check."),
    CheckKind("h2ping", "h2ping", is_run=True, api_name="H2PING", summary="host:port of an HTTP/2 ping check."),
    CheckKind("tcp", "tcp", is_run=True, api_name="TCP", summary="host:port of a TCP check."),
    CheckKind("udp", "udp", is_run=True, api_name="UDP", summary="host:port of a UDP check."),
    CheckKind("docker_container_id", "docker", is_run=True, api_name="DockerContainerID", summary="Container that a script runs in."),
    CheckKind("args", "script", is_run=True),
    CheckKind("alias_service", "alias", is_run=False, api_name="AliasService", summary="Service whose health an alias check mirrors."),
    CheckKind("alias_node", "alias", is_run=False, api_name="AliasNode", summary="Node whose health an alias check mirrors."),
    CheckKind("os_service", "os_service", is_run=True, api_name="OSService", summary="Operating system service to check."),
)
"""A definition of several kinds has the type of the first. Commands in the log are applied by this rule, so the order must not change.

Two combinations are one check: ``args`` is the script that runs in the container of ``docker_container_id``, and an alias check may name
both a node and a service."""
