"""Selects the class that runs a check."""

from collections.abc import Callable, Mapping
from typing import Final

from rostra.common.model.catalog import CheckDefinition
from rostra.common.model.check_kinds import CHECK_KINDS
from rostra.local.checks.dialing import Dialer
from rostra.local.checks.docker import DockerCheck
from rostra.local.checks.grpc_health import GrpcCheck
from rostra.local.checks.h2ping import H2PingCheck
from rostra.local.checks.http import HttpCheck
from rostra.local.checks.os_service import OsServiceCheck
from rostra.local.checks.outcome import Runner
from rostra.local.checks.script import ScriptCheck
from rostra.local.checks.tcp import TcpCheck
from rostra.local.checks.udp import UdpCheck

RUNNERS: Final[Mapping[str, Callable[[CheckDefinition, Dialer, int], Runner]]] = {
    "http": HttpCheck,
    "grpc": lambda definition, dialer, _: GrpcCheck(definition, dialer),
    "h2ping": lambda definition, dialer, _: H2PingCheck(definition, dialer),
    "tcp": lambda definition, dialer, _: TcpCheck(definition, dialer),
    "udp": lambda definition, dialer, _: UdpCheck(definition, dialer),
    "docker_container_id": DockerCheck,
    "args": lambda definition, _, output_max_size: ScriptCheck(definition, output_max_size),
    "os_service": lambda definition, _, __: OsServiceCheck(definition),
}
"""Creates the runner of a check, by the field of its kind."""


def runner_for(definition: CheckDefinition, dialer: Dialer, output_max_size: int) -> Runner | None:
    """Returns the runner of a check. Returns None for TTL checks, which receive heartbeats, and for aliases, which follow other checks."""
    for kind in CHECK_KINDS:
        if kind.is_run and getattr(definition, kind.field):
            return RUNNERS[kind.field](definition, dialer, output_max_size)
    return None
