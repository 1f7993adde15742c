"""Maps an inspected container to its instances (docs/guides/use/containers.md). Pure."""

from __future__ import annotations

from collections.abc import Collection
from ipaddress import ip_address
from typing import Final

from msgspec import Struct

from rostra.common.model.catalog import Check, HealthStatus, Service
from rostra.errors import BadRequest
from rostra.local.rules import name_checks
from rostra.local.sources.container_answers import Binding, Container
from rostra.local.sources.container_labels import Port, Routes, Settings
from rostra.local.sources.feed import Group, stated_check

MAX_INSTANCES: Final = 64
"""Of one container. A range of published ports can have thousands."""
ALIVE: Final = frozenset({"running", "paused", "stopping"})
_SIGNALS: Final = {"HUP": 1, "INT": 2, "QUIT": 3, "KILL": 9, "USR1": 10, "USR2": 12, "TERM": 15, "WINCH": 28, "PWR": 30, "RTMIN+3": 37}
"""Numbers on Linux, where the containers run, whatever the agent's system is."""

_Places = dict[Port, tuple[str, int] | None]
"""Address and port at which other machines reach each inner port; None: it is bound to loopback."""


class Rules(Struct, frozen=True):
    """``node`` and ``address`` are those of this node. The others are the settings ``containers.all`` and ``containers.network``."""

    node: str
    address: str
    takes_all: bool = False
    network: str = ""


def group_of(container: Container, rules: Rules, signals: Collection[str] = ()) -> Group:
    """Returns the instances of a container, or why it has none although it asks for them. ``signals`` were sent to it since its start."""
    name = f"container {container.name.removeprefix('/')}"
    try:
        instances, problem = _instances(container, rules, signals)
    except BadRequest as error:
        return Group(name, problem=str(error))
    except ValueError:
        return Group(name, problem="the engine reports a port or an address that is not valid")
    return Group(name, tuple(instances), problem)


def _instances(container: Container, rules: Rules, signals: Collection[str]) -> tuple[list[tuple[Service, list[Check]]], str]:
    settings, routes = Settings(container.config), Routes(container.config)
    is_published = any((container.network_settings.ports or {}).values()) or container.host_config.network_mode == "host"
    wants_all_ports = settings.has_name or (rules.takes_all and is_published)
    if container.state.status not in ALIVE or settings.get(0, "IGNORE") or not (wants_all_ports or routes.is_enabled):
        return [], ""
    settings.check()
    routes.check()
    routed = set(routes.ports().values())
    places = _places(container, rules, routed, settings.ports)
    if not places:
        why = f"it has no port in the network {rules.network}" if rules.network else "it publishes no port"
        return [], why if routes.is_enabled or (settings.has_name and settings.has_labels) else ""  # many images set SERVICE_NAME
    problems = [f"port {number} of Traefik's labels is not published" for number, _ in sorted(routed - places.keys())]
    if not routes.is_enabled:
        routed = set(places)
    elif not routed:
        routed = {min(places, key=lambda port: (port[1] != "tcp", port))}  # the lowest, as Traefik's own provider takes
    ports = sorted(places.keys() if wants_all_ports else routed & places.keys())
    kept = [port for port in ports if not settings.get(port[0], "IGNORE")]
    if len(kept) > MAX_INSTANCES:
        raise BadRequest(f"it has {len(kept)} ports; at most {MAX_INSTANCES} are registered")
    status, output = _health(container, signals)
    instances = []
    for port in kept:
        number, protocol = port
        if (place := places[port]) is None:
            problems.append(f"port {number} is bound to loopback, where no other machine reaches it")
            continue
        name = settings.get(number, "NAME") or _default_name(container)
        if len(ports) > 1 and not settings.only_for(number, "NAME"):
            name += f"-{number}"
        other = [] if protocol == "tcp" else [protocol]
        service = Service(
            id=settings.get(number, "ID") or ":".join([rules.node, container.name.removeprefix("/"), str(number), *other]),
            name=name,
            tags=(*settings.tags(number), *other, *(routes.tags(port, place[1], name) if port in routed else ())),
            address=place[0],
            port=place[1],
            meta=settings.meta(number),
        )
        if not (service.id + name).isprintable():
            raise BadRequest("its name has a control character")
        checks = name_checks(service, settings.checks(port, *place))
        instances.append((service, [*checks, stated_check(f"container:{service.id}", "container", status, output)]))
    return instances, "; ".join(problems)


def _places(container: Container, rules: Rules, routed: Collection[Port], named: Collection[int]) -> _Places:
    bindings = container.network_settings.ports or {}
    if container.host_config.network_mode == "host":
        address = rules.address
    elif rules.network:
        network = (container.network_settings.networks or {}).get(rules.network)
        address = str(ip_address(network.ipv4 or network.ipv6)) if network is not None and (network.ipv4 or network.ipv6) else ""
    else:
        return {_port(key): _outer(bound, rules) for key, bound in bindings.items() if bound}
    # Every inner port is open, so a label may name one that is not exposed. Podman reports none for the host's network.
    ports = {*map(_port, (*(container.config.exposed_ports or ()), *bindings)), *routed}
    ports |= {(number, "tcp") for number in set(named) - {number for number, _ in ports}}
    return {port: (address, port[0]) for port in ports if address}


def _port(key: str) -> Port:
    number, _, protocol = key.partition("/")
    return int(number), protocol or "tcp"


def _outer(bindings: Collection[Binding], rules: Rules) -> tuple[str, int] | None:
    """Docker lists a port once for IPv4 and once for IPv6. The version of the node's address comes first."""
    for binding in sorted(bindings, key=lambda each: (":" in each.host_ip) != (":" in rules.address)):
        address = ip_address(binding.host_ip or "::")
        if not address.is_loopback:
            return rules.address if address.is_unspecified else str(address), int(binding.host_port)
    return None


def _default_name(container: Container) -> str:
    image = container.config.image.partition("@")[0].rpartition("/")[2].partition(":")[0]
    return (container.config.labels or {}).get("com.docker.compose.service") or image


def _health(container: Container, signals: Collection[str]) -> tuple[HealthStatus, str]:
    state = container.state
    health = state.health.status if state.health is not None else ""
    if state.status != "running":
        return HealthStatus.CRITICAL, f"The container is {state.status}."
    if {_number(container.config.stop_signal or "TERM"), _number("KILL")} & set(map(_number, signals)):
        return HealthStatus.CRITICAL, "The container is stopping."
    if health in ("", "none"):
        return HealthStatus.PASSING, "The container is running."
    if health == "healthy":
        return HealthStatus.PASSING, "The container is healthy."
    return HealthStatus.CRITICAL, f"The container is {'starting' if health == 'starting' else 'unhealthy'}."


def _number(signal: str) -> str:
    name = signal.upper().removeprefix("SIG")
    return str(_SIGNALS.get(name, name))
