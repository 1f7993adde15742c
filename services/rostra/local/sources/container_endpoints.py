"""Determines the address and port at which other machines can reach each port of a container. Does no I/O.

An *inner* port is the one inside the container. It is *open* if it has such an endpoint: through the host's network, a published port, or a
network that spans machines. A container may use the network of another one, its *network owner*, which then has the addresses and publishes
the ports. ``Surroundings`` has the facts that take further requests to the engine: the network owner (``holder``), the ports of the image,
and the network that the label ``traefik.docker.network`` names, with its driver.
"""

from collections.abc import Collection, Iterable
from ipaddress import ip_address
from typing import Final

from msgspec import Struct

from rostra.errors import BadRequest
from rostra.local.sources.container_labels import Port
from rostra.local.sources.container_responses import Binding, Container, Surroundings

MAX_INSTANCES: Final = 64
"""Maximum number of instances of one container. A range of published ports can have thousands."""
SWARM_SERVICE: Final = "com.docker.swarm.service.id"
ROUTED_DRIVERS: Final = frozenset({"overlay", "macvlan", "ipvlan"})
"""Networks of these drivers span machines."""


class Rules(Struct, frozen=True):
    """``node`` and ``address`` are those of this node. The others are settings of the block ``containers``: ``takes_all``
    (``containers.all``) also registers containers without ``SERVICE_NAME``, ``network`` is the Docker network in which clients reach
    containers directly, and ``meta_variables`` are the environment variables that become metadata."""

    node: str
    address: str
    takes_all: bool = False
    network: str = ""
    meta_variables: tuple[str, ...] = ()


class ContainerEndpoints:
    """The endpoints of one container's ports. ``routed`` are the inner ports that Traefik's labels name, and ``named`` are those that
    Registrator's ``SERVICE_<port>_…`` settings name. Raises ``BadRequest``, and ``ValueError`` for an invalid port or address."""

    def __init__(
        self, container: Container, surroundings: Surroundings, rules: Rules, routed: Collection[Port], named: Collection[int]
    ) -> None:
        self._rules = rules
        self._surroundings = surroundings
        self._network_owner = _network_owner(container, surroundings)
        self._shares_network = self._network_owner is not container
        listed = container.network_settings.ports or {}
        bindings = {
            port: bound for key, bound in (self._network_owner.network_settings.ports or {}).items() if bound for port in _ports([key])
        }
        own = _ports([*(container.config.exposed_ports or ()), *(surroundings.image_ports if self._shares_network else listed)])
        own |= {port for port in bindings if port[0] in named}
        self.lowest = min(_ports(listed), default=(0, ""))[0]
        """The port that Traefik's Docker provider takes by default; 0: none."""
        self.open: dict[Port, tuple[str, int]] = {}
        """The address and port of each inner port that clients can reach."""
        self.unreachable: dict[Port, str] = {}
        """The published ports that clients cannot use, each with the reason and the fix."""
        self.has_bindings = bool(bindings)
        """Whether the network owner publishes any port."""
        self.is_in_network = False
        """Whether clients connect to the container's own address."""

        # In the host's network, or one that clients reach directly, every inner port is open. So a label may name a port that is not
        # exposed. Podman reports no exposed ports for the host's network.
        own |= set(routed)
        own |= {(number, "tcp") for number in set(named) - {number for number, _ in own}}
        if self._shares_network and not own and len(bindings) == 1 and not rules.takes_all:
            own = set(bindings)
        self.counted = own | _ports(listed)
        """The ports that decide whether service names get a port suffix. The names stay the same if one of these ports is bound to
        loopback, or belongs to a container that shares the network."""
        self._own = own
        """The inner ports of this container itself, not of others that share its network."""
        if self._network_owner.host_config.network_mode == "host":
            self.open = {port: (rules.address, port[0]) for port in own}
        elif rules.network:
            self._open_in(rules.network if self._address_in(rules.network) else self._routed_network, own)
        else:
            self._open_published({port: bound for port, bound in bindings.items() if port in own})
            self._open_in(
                self._routed_network, {port for port in own if not self.open or port in routed or port[0] in (self.lowest, *named)}
            )
            self.counted = _ports(key for key, bound in listed.items() if bound) or set(self.open)

    def why_closed(self, number: int = 0) -> str:
        """Returns why an inner port cannot be reached, and how to fix that. The number 0 stands for any port."""
        subject = f"port {number}" if number else "its port"
        networks = sorted(self._network_owner.network_settings.networks or ())
        if inner := next((port[0] for port, endpoint in self.open.items() if endpoint[1] == number != port[0]), 0):
            return f"{subject} is the published port: specify the container port, {inner}"
        if bound := sorted(port for port in self.unreachable if number in (0, port[0])):
            return f"port {bound[0][0]} {self.unreachable[bound[0]]}"
        is_host = self._network_owner.host_config.network_mode == "host"
        if self._rules.network and not is_host and not self.is_in_network:
            return f"it is not connected to the network {self._rules.network} (containers.network): connect it"
        if not self._own and (self._shares_network or is_host or self.is_in_network):
            return "it exposes no port of its own: set SERVICE_<port>_NAME"
        if "ingress" in networks and SWARM_SERVICE in (self._network_owner.config.labels or ()):
            return f"{subject} is not published on this machine, and Swarm's routing mesh reaches any replica: publish it with mode=host"
        network = self._surroundings.network if self._surroundings.network in networks else next(iter(networks), "NAME")
        where = f" of {self._network_owner.name.removeprefix('/')}" if self._shares_network else ""
        return (
            f"{subject} is not published: "
            f'add it to the ports{where}, or set containers.network = "{network}" if clients can reach that network'
        )

    @property
    def _routed_network(self) -> str:
        return self._surroundings.network if self._surroundings.driver in ROUTED_DRIVERS else ""

    def _address_in(self, name: str) -> str:
        network = (self._network_owner.network_settings.networks or {}).get(name)
        return str(ip_address(network.ipv4 or network.ipv6)) if network is not None and (network.ipv4 or network.ipv6) else ""

    def _open_in(self, network: str, ports: Iterable[Port]) -> None:
        if address := self._address_in(network):
            self.is_in_network = True
            self.open = {port: (address, port[0]) for port in ports} | self.open

    def _open_published(self, bindings: dict[Port, list[Binding]]) -> None:
        """Docker lists a port once for IPv4 and once for IPv6. The version of the node's address comes first."""
        for port, bound in bindings.items():
            ranked = sorted(bound, key=lambda each: (":" in each.host_ip) != (":" in self._rules.address))
            for binding in ranked:
                if not self._obstacle(binding):
                    address = ip_address(binding.host_ip or "::")
                    self.open[port] = self._rules.address if address.is_unspecified else str(address), int(binding.host_port)
                    break
            else:
                self.unreachable[port] = self._obstacle(ranked[0])

    def _obstacle(self, binding: Binding) -> str:
        """Says why clients cannot use a binding; empty if they can."""
        if binding.host_ip and ip_address(binding.host_ip).is_loopback:
            return "is bound to loopback, so other machines cannot reach it: publish it without 127.0.0.1"
        if not binding.host_port:
            return "has no host port, as in a routed network: set containers.network to that network"
        if binding.host_ip == "::" and ":" not in self._rules.address:
            return "is published only for IPv6, but the node has an IPv4 address: publish it without [::]"
        return ""


def _network_owner(container: Container, surroundings: Surroundings) -> Container:
    """Returns the container that has the addresses and publishes the ports."""
    if not container.network_owner_id:
        return container
    if surroundings.holder is None:
        raise BadRequest("the container whose network it uses has exited: start that container, then recreate this one")
    started, other = container.state.started_at, surroundings.holder.state.started_at
    if started and other and other.timestamp() > started.timestamp() and surroundings.holder.host_config.network_mode != "host":
        raise BadRequest(f"it lost its network when {surroundings.holder.name.removeprefix('/')} restarted: restart it too")
    return surroundings.holder


def _ports(keys: Iterable[str]) -> set[Port]:
    """Reads ``80/tcp`` and ``9091-9092/tcp``. Ranges are cut once there are too many ports, and other texts are no ports."""
    ports: set[Port] = set()
    for key in keys:
        numbers, _, protocol = key.partition("/")
        first, _, last = numbers.partition("-")
        if first.isdecimal() and (last or first).isdecimal():
            limit = 1 if len(ports) > MAX_INSTANCES else MAX_INSTANCES + 1
            ports.update((number, protocol or "tcp") for number in range(int(first), int(last or first) + 1)[:limit])
    return ports
