"""Translates a container's labels for Traefik's Docker provider into tags for its Consul catalog provider. Does no I/O.

Both providers fill in defaults for what the labels omit, but one does it for a container, and the other for each instance. So the tags omit
nothing: each router names its service, and each instance names the services that it serves.

An *item* is a Traefik router, service or middleware. An *inner* port is the one inside the container; rostra registers one instance for
each such port that it serves. To *link* a router is to set its ``service``. A service is *implied* if no label names it, and the Docker
provider would generate it. A container's name is *chosen* if it comes from ``SERVICE_NAME``.

The Docker provider generates its defaults from the container's project, whereas the catalog provider uses the catalog name. If labels were
simply copied, two projects would receive each other's requests. Some routers get different names, including in Traefik's metrics. Default
rules differ, because their template is a Traefik setting.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.errors import BadRequest
from rostra.local.sources.container_labels import Port, check_texts
from rostra.local.sources.container_responses import Config

LABEL: Final = re.compile(r"traefik\.(http|tcp|udp)\.(routers|services|middlewares)\.([^.]+)\.(.+)", re.IGNORECASE)
RENAMED: Final = "_docker"
"""Suffix for the name of a router that another agent may define differently. Traefik drops a router that has two definitions."""
BY_NAME: Final = "pool-by-name"
"""Marks an instance that also joins the Traefik service named after its ``SERVICE_NAME``, although no label says so. Traefik's own files
may use that service."""
PORT: Final = "loadbalancer.server.port"

_URL: Final = "loadbalancer.server.url"
_CHECK: Final = "loadbalancer.healthcheck."
_CHECK_PORT: Final = f"{_CHECK}port"
REFERENCE: Final = re.compile(r"(.+\.)?(middlewares|service|fallback|services\[\d+\]\.name|mirrors\[\d+\]\.name)(\[\d+\])?")
_DOCKER_SUFFIX: Final = re.compile(r"@docker(?=\s*(,|$))")
_SHORT_HOST: Final = re.compile(r"\w+://(?!localhost(?![\w-]))([\w-]+)(:\d+)?([/?][^@]*)?")
_NO_ROUTER: Final = ("traefik.http.routers.rostra-none.rule=Host(`none.invalid`)", "traefik.http.routers.rostra-none.service=noop@internal")


class Names(Struct, frozen=True):
    """The names of one container."""

    in_catalog: str
    in_docker: str
    """What the Docker provider calls it."""
    is_chosen: bool
    """The owner has chosen the name in the catalog, and so expects it in Traefik."""
    has_tagged_routes: bool
    """``SERVICE_TAGS`` has routers or services. These are written for the catalog provider, so it fills in what they leave open."""


class _Item(Struct):
    """A router, a service or a middleware."""

    protocol: str
    kind: str
    name: str
    fields: dict[str, tuple[str, str]] = {}
    """Spelling and value, by the field's name in lower case."""
    port: Port | None = None
    """The inner port of a service."""
    is_implied: bool = False
    """No label names this service."""

    def get(self, field: str) -> str:
        return self.fields.get(field, ("", ""))[1]

    def put(self, field: str, value: str) -> None:
        self.fields[field] = field, value

    def key(self, field: str) -> str:
        return f"traefik.{self.protocol}.{self.kind}.{self.name}.{field}"

    def port_in(self, field: str) -> Port | None:
        if not (text := self.get(field)):
            return None
        if not re.fullmatch(r"[0-9]{1,5}", text):
            raise BadRequest(f"{self.key(field)}: expected a port number")
        return int(text), self.transport

    @property
    def transport(self) -> str:
        return "udp" if self.protocol == "udp" else "tcp"

    @property
    def needs_port(self) -> bool:
        is_balancer = not self.fields or any(each.startswith("loadbalancer") for each in self.fields)
        return self.kind == "services" and is_balancer and not self.get(_URL)

    def tags(self) -> Iterator[str]:
        for field, (spelling, value) in self.fields.items():
            yield f"{self.key(spelling)}={_DOCKER_SUFFIX.sub('@consulcatalog', value) if REFERENCE.fullmatch(field) else value}"


class Routes:
    """Traefik's labels of one container. Call ``link``, ``choose_ports`` and ``tags`` in this order. They add to ``problems``."""

    def __init__(self, config: Config) -> None:
        given = sorted((key, value) for key, value in (config.labels or {}).items() if key.startswith("traefik."))
        self._labels = {key: " ".join(value.strip().splitlines()) for key, value in given}  # a long rule is often written on several lines
        self._options = {key.lower(): value for key, value in self._labels.items()}
        self._items: list[_Item] = []
        self._others: list[str] = []
        """The tags that belong to no item."""
        self._names = Names("", "", is_chosen=False, has_tagged_routes=False)
        self.problems: list[str] = []
        self.is_enabled = self._is_set("traefik.enable")
        """Whether ``traefik.enable`` is true."""
        self.is_undecided = "traefik.enable" not in self._options and any(map(LABEL.fullmatch, self._labels))
        """The container has Traefik labels but no ``traefik.enable``, so Traefik's setting ``exposedByDefault`` decides."""
        self.is_active = self.is_enabled or self.is_undecided
        self.network = self._options.get("traefik.docker.network", "")
        self.labelled: set[Port] = set()
        """The ports that the labels of services name."""

    def link(self, names: Names) -> None:
        """Reads the labels, and adds the services and routers that the Docker provider would generate, with each router linked to its
        service. Raises ``BadRequest``."""
        check_texts(self._labels)
        self._names = names
        items: dict[tuple[str, str, str], _Item] = {}
        for key, value in self._labels.items():
            if self.is_active and (found := LABEL.fullmatch(key)):
                protocol, kind, name, field = (each.lower() for each in found.groups())
                items.setdefault((protocol, kind, name), _Item(protocol, kind, found[3])).fields[field] = found[4], value
            else:
                self._others.append(f"{key}={value}")
        self._items = list(items.values())
        if not self.is_active or ((names.is_chosen or names.has_tagged_routes) and not items):
            return
        for service in self._all("services"):
            service.port = service.port_in(PORT)
        self.labelled = {each.port for each in self._items if each.port}
        protocols = {each.protocol for each in self._items if each.kind != "middlewares" or each.protocol == "http"}
        for protocol in () if names.has_tagged_routes else sorted(protocols or {"http"}):
            self._link(protocol, names)
        if self._is_set("traefik.docker.allownonrunning"):
            self.problems.append("traefik.docker.allownonrunning has no effect: routes are removed with their container. Remove it")

    def choose_ports(self, lowest: int, reachable: Collection[Port]) -> set[Port]:
        """Gives a port to each service without one, and returns the ports of all services. ``lowest`` is the choice of the Docker
        provider; 0 if it has none."""
        for service in self._all("services"):
            if not service.needs_port or service.port:
                continue
            service.port = lowest, service.transport
            others = [each for each in reachable if each[1] == service.transport]
            if service.port not in reachable and others and not self.labelled:
                service.port = min(others)
                instead = f"port {lowest}" if lowest else "none"
                self.problems.append(
                    f"it receives requests on port {service.port[0]}, but Traefik would choose {instead}: set {service.key(PORT)}"
                )
            elif not lowest:
                self.problems.append(f"it exposes no port: set {service.key(PORT)}")
        return {each.port for each in self._items if each.port and each.port[0]}

    @property
    def check_ports(self) -> set[Port]:
        return {port for each in self._all("services") if (port := each.port_in(_CHECK_PORT))}

    @property
    def serves_nothing(self) -> bool:
        """Whether the labels lead only to other providers, like those of Traefik's dashboard. Then the container's port is a dummy."""
        targets = [value for each in self._items for field, (_, value) in each.fields.items() if field.endswith("service")]
        return bool(targets) and all("@" in _without_provider(each) for each in targets)

    def report_short_hosts(self) -> None:
        """Adds a problem for each URL with an unqualified host name. Call it unless Traefik is known to be in the container's network."""
        for item in self._items:
            for field in (_URL, "forwardauth.address"):
                if found := _SHORT_HOST.fullmatch(item.get(field)):
                    self.problems.append(
                        f"{item.key(field)}: {found[1]} resolves only in the container's own network. "
                        "Use a fully qualified name or an address"
                    )

    def tags(self, served: Mapping[Port, str], endpoints: Mapping[Port, tuple[str, int]]) -> dict[Port | None, list[str]]:
        """Returns the tags for the instance of each inner port. ``served`` has the names of these instances, and ``endpoints`` the
        addresses and ports at which clients reach them. The key None has the tags that no instance can carry."""
        if not self._items or (self._names.has_tagged_routes and not self._all("services")):
            ports = sorted(served, key=lambda port: (port[1] != "tcp", port))
            if ports and self.is_enabled and not self._names.has_tagged_routes:
                name = normal_name(served[ports[0]])
                self._report_default_rule(name, router=name)
            tags = sorted([*self._others, *(tag for each in self._items for tag in each.tags())])
            return dict.fromkeys(ports[:1] if self.is_enabled else ports, tags)
        services = {(each.protocol, each.name): each for each in self._all("services")}
        items_by_port: dict[Port | None, list[_Item]] = {}
        without_port = []
        for item in self._items:
            service = services.get((item.protocol, _without_provider(item.get("service")))) if item.kind == "routers" else item
            if service is None or service.port is None:
                without_port.append(item)
            elif service.port in served:
                items_by_port.setdefault(service.port, []).append(item)
                if item is service:
                    self._publish(service, service.port, endpoints)
        for protocol in sorted({each.protocol for each in without_port}):
            carriers = [port for port, items in items_by_port.items() if any(each.protocol == protocol for each in items)]
            for port in carriers or [None]:
                items_by_port.setdefault(port, []).extend(each for each in without_port if each.protocol == protocol)
        return {port: sorted(self._tags_of(items, served[port] if port else "")) for port, items in items_by_port.items()}

    def _tags_of(self, items: Collection[_Item], name: str) -> Iterator[str]:
        """Yields the tags of one instance. ``name`` is its service name, or empty for the extra instance without a port."""
        names, name = self._names, normal_name(name)
        yield from self._others
        for item in items:
            yield from item.tags()
        if names.has_tagged_routes:
            return
        yield from _placeholders(items)
        for item in items:
            if (item.protocol, item.kind) == ("http", "routers") and not item.get("rule"):
                self._report_default_rule(name, router=item.name.removesuffix(RENAMED))
        if names.is_chosen and (implied := [each for each in items if each.is_implied]):
            yield BY_NAME
            for service in implied:
                if name not in (service.name, names.in_docker):
                    yield from replace(service, name=name).tags()

    def _report_default_rule(self, name: str, router: str) -> None:
        if name != self._names.in_docker:
            difference = f"its default rule uses the name {name or 'in the catalog'}, not {self._names.in_docker}"
            self.problems.append(f"{difference}: set traefik.http.routers.{router}.rule")

    def _link(self, protocol: str, names: Names) -> None:
        """Adds the implied service and router of one protocol, and points each router at its service."""
        routers, services = self._all("routers", protocol), self._all("services", protocol)
        own_name = normal_name(names.in_catalog)
        is_implied = not services
        if is_implied:
            # With a chosen name, the same routers make replicas, whatever their projects and containers are called.
            pool = "-".join([own_name, *(each.name for each in routers[:1])]) if names.is_chosen else names.in_docker
            services = [_Item(protocol, "services", pool, is_implied=True)]
            self._items += services
            if pool != names.in_docker:
                self._items.append(_Item(protocol, "services", names.in_docker))
        first = services[0].name
        # Whether the routers lead to another service than the one that the catalog provider names after the instance.
        is_relinked = first != own_name and (is_implied or first == names.in_catalog)
        if protocol == "http" and not routers and len(services) == 1:
            routers = [_Item(protocol, "routers", own_name if names.is_chosen else names.in_docker)]
            self._items += routers
        for router in routers:
            # Whether the router has a reference with ``@docker``, which the tags change to ``@consulcatalog``.
            is_translated = any(_DOCKER_SUFFIX.search(value) for field, (_, value) in router.fields.items() if REFERENCE.fullmatch(field))
            # The router names the service that only the catalog provider would generate, so it is linked to the implied one below.
            if is_implied and is_relinked and _without_provider(router.get("service")) == own_name:
                if not names.is_chosen:
                    self.problems.append(f"it has no label for the service {own_name}: remove {router.key('service')}")
            elif router.get("service"):
                router.name += RENAMED if is_translated else ""
                continue
            if len(services) > 1:
                self.problems.append(f"it has several services: set {router.key('service')}")
                self._items.remove(router)
            else:
                router.put("service", first)
                router.name += RENAMED if is_relinked or is_translated else ""

    def _publish(self, service: _Item, inner: Port, endpoints: Mapping[Port, tuple[str, int]]) -> None:
        """Replaces a service's inner ports by those that clients can reach. Replicas must have equal settings, so the instance's own port
        is omitted where possible."""
        address, outer = endpoints[inner]
        checked = service.port_in(_CHECK_PORT)
        if checked == inner and outer != inner[0]:
            del service.fields[_CHECK_PORT]
        elif checked and checked in endpoints and endpoints[checked][0] == address:
            service.put(_CHECK_PORT, str(endpoints[checked][1]))
        elif checked and checked[0]:
            self.problems.append(f"Traefik cannot run its health check: publish port {checked[0]} of {service.key(_CHECK_PORT)}")
            service.fields = {field: each for field, each in service.fields.items() if not field.startswith(_CHECK)}
        service.fields.pop(PORT, None)
        if not service.fields and service.protocol == "http":
            service.put("loadbalancer.passhostheader", "true")  # the default: a service needs one label to exist
        elif not service.fields:
            service.put(PORT, str(outer))

    def _all(self, kind: str, protocol: str = "") -> list[_Item]:
        return [each for each in self._items if each.kind == kind and protocol in ("", each.protocol)]

    def _is_set(self, key: str) -> bool:
        return self._options.get(key, "").lower() in ("true", "t", "1")


def normal_name(name: str) -> str:
    """Returns a name as Traefik spells it."""
    return "-".join(re.findall(r"[^\W_]+", name))


def _without_provider(reference: str) -> str:
    return reference.removesuffix("@docker").removesuffix("@consulcatalog")


def _placeholders(items: Collection[_Item]) -> Iterator[str]:
    """Yields dummy items for what an instance lacks. Otherwise Traefik would generate a service that unrelated containers share, or a
    router without middlewares."""
    kinds = {(each.protocol, each.kind) for each in items}
    protocols = {protocol for protocol, kind in kinds if kind != "middlewares" or protocol == "http"} or {"http"}
    for protocol in protocols:
        if (protocol, "services") not in kinds:
            yield f"traefik.{protocol}.services.rostra-none.{PORT}=0"
    if "http" in protocols and ("http", "routers") not in kinds:
        yield from _NO_ROUTER
