"""Maps an inspected Docker container to the service instances that rostra registers (docs/guides/use/containers.md). Does no I/O.

The input is the container's ports, Registrator's ``SERVICE_…`` settings and Traefik's labels. An *inner* port is the one inside the
container. It is *open* if clients on other machines can reach it, and *closed* otherwise. It is *routed* if a Traefik service sends
requests to it. A setting for port 0 applies to all ports. The result is a ``Group``: the container's name, its instances, and a description
of any problems.
"""

from collections.abc import Collection
from typing import Final

from msgspec.structs import replace

from rostra.common.agent_api.rules import name_checks
from rostra.common.model.catalog import Check, HealthStatus, Service
from rostra.common.model.rules import check_service_meta
from rostra.errors import BadRequest
from rostra.local.sources.container_endpoints import MAX_INSTANCES, ContainerEndpoints, Rules
from rostra.local.sources.container_labels import Port, Settings
from rostra.local.sources.container_responses import ALIVE, Container, Surroundings
from rostra.local.sources.container_routes import Names, Routes, normal_name
from rostra.local.sources.feed import Group, stated_check

GUESSED: Final = "name-guessed-in="
"""Prefix of the tag that marks an instance whose name was guessed, for lack of ``SERVICE_NAME``. The Compose project follows it."""
_NO_SURROUNDINGS: Final = Surroundings()
_SIGNALS: Final = {"HUP": 1, "INT": 2, "QUIT": 3, "KILL": 9, "USR1": 10, "USR2": 12, "TERM": 15, "WINCH": 28, "PWR": 30, "RTMIN+3": 37}
"""Numbers on Linux, where the containers run, whatever the agent's system is."""

type _Instance = tuple[Service, list[Check]]


def group_of(container: Container, rules: Rules, signals: Collection[str] = (), surroundings: Surroundings = _NO_SURROUNDINGS) -> Group:
    """Returns the instances of a container, with a description of any settings that could not be honoured. ``signals`` are those sent to it
    since its start."""
    name = f"container {container.name.removeprefix('/')}"
    mapping = _Mapping(container, rules, surroundings)
    try:
        instances = mapping.instances() if mapping.should_register() else []
    except BadRequest as error:
        return Group(name, problem=str(error))
    except ValueError:
        return Group(name, problem="the container engine reported an invalid port or address")
    status, output = _health(container, signals)
    checked = tuple((each, [*checks, stated_check(f"container:{each.id}", "container", status, output)]) for each, checks in instances)
    return Group(name, checked, "; ".join(dict.fromkeys(mapping.problems)))


class _Mapping:
    """The steps from one container to its instances. Each may add to ``problems``."""

    def __init__(self, container: Container, rules: Rules, surroundings: Surroundings) -> None:
        self.problems: list[str] = []
        self._container = container
        self._rules = rules
        self._surroundings = surroundings
        self._settings = Settings(container.config, rules.meta_variables)
        self._routes = Routes(container.config)
        network_owner = surroundings.holder or container
        self._is_published = any((network_owner.network_settings.ports or {}).values()) or network_owner.host_config.network_mode == "host"
        self._wants_all_ports = self._settings.has_name or (rules.takes_all and self._is_published)
        """Whether every open port gets an instance. Otherwise only the ports that Traefik or a setting needs get one."""
        image = container.config.image.partition("@")[0].rpartition("/")[2].partition(":")[0]
        self._guess = container.from_compose("service") or image
        """The service name if there is no ``SERVICE_NAME``."""
        self._name = self._settings.get(0, "NAME") or self._guess
        self._id = f"{rules.node}:{container.name.removeprefix('/')}"

    def should_register(self) -> bool:
        is_one_off = self._container.from_compose("oneoff").lower() == "true"
        if self._container.state.status not in ALIVE or is_one_off or self._settings.get(0, "IGNORE"):
            return False
        if self._wants_all_ports or self._routes.is_enabled:
            return True
        # The container has Traefik's labels, but no ``traefik.enable``.
        if self._routes.is_undecided:
            self.problems.append("it has Traefik labels: set traefik.enable to true or false")
        elif self._settings.is_deliberate and self._is_published:
            self.problems.append("its SERVICE_* settings have no effect: set SERVICE_NAME or containers.all")
        return False

    def instances(self) -> list[_Instance]:
        settings, routes = self._settings, self._routes
        settings.check()
        if not (self._id + self._guess + self._container.project).isprintable():
            raise BadRequest("its name contains a control character")
        routes.link(self._names())
        endpoints = self._endpoints(routes.labelled)
        if routes.is_undecided:  # Traefik's labels without ``traefik.enable`` may add ports, but take none away
            endpoints.open |= self._endpoints(()).open
        routed = routes.choose_ports(endpoints.lowest, endpoints.open.keys() | endpoints.unreachable.keys())
        self._report_closed_ports(endpoints, routed)
        found = self._instances_by_port(endpoints, routed)
        if not endpoints.is_in_network:
            routes.report_short_hosts()
        served = {port: each.name for port, (each, _) in found.items()}
        tags = routes.tags(served, self._endpoints(routes.labelled | routes.check_ports).open | endpoints.open)
        instances = [(replace(each, tags=(*each.tags, *tags.get(port, ()))), checks) for port, (each, checks) in found.items()]
        # The tags that no instance with a port can carry get an extra instance.
        if None in tags:
            instances.append((Service(f"{self._id}:labels", f"{self._name}-labels", tags=tuple(tags[None])), []))
        self.problems += [*routes.problems, *settings.without_effect(found.keys()), *settings.unexpected_ttl_checks(found.keys())]
        return instances

    def _names(self) -> Names:
        service, project = self._container.from_compose("service"), self._container.project
        in_docker = normal_name(f"{service}-{project}" if service and project else self._container.name)
        chosen = next(filter(None, (self._settings.only_for(port, "NAME") for port in (0, *sorted(self._settings.ports)))), "")
        return Names(chosen or self._guess, in_docker, is_chosen=bool(chosen), has_tagged_routes=self._settings.has_routes)

    def _endpoints(self, routed: Collection[Port]) -> ContainerEndpoints:
        return ContainerEndpoints(self._container, self._surroundings, self._rules, routed, self._settings.ports)

    def _report_closed_ports(self, endpoints: ContainerEndpoints, routed: set[Port]) -> None:
        """Adds problems for ports that clients cannot reach. A closed port is assumed to be intended, unless a label needs it or no other
        port is open."""
        settings = self._settings
        # If the labels lead only to other Traefik providers, the container's port is a dummy.
        if not self._routes.serves_nothing:
            self.problems += [endpoints.why_closed(number) for number, _ in sorted(routed - endpoints.open.keys())]
        for number in sorted(settings.ports - {number for number, _ in endpoints.open}):
            if not settings.get(number, "IGNORE"):
                self.problems.append(f"{settings.first_key(number)}: {endpoints.why_closed(number)}")
        is_expected = settings.is_deliberate or self._routes.is_enabled or endpoints.has_bindings
        if settings.has_name and is_expected and not endpoints.open and not self.problems:
            self.problems.append(endpoints.why_closed())

    def _instances_by_port(self, endpoints: ContainerEndpoints, routed: set[Port]) -> dict[Port, _Instance]:
        """Chooses the ports to register, and returns the instance for each."""
        # The ports that decide whether names get a port suffix: they do if there are several.
        counted = (self._endpoints(()) if self._routes.is_undecided else endpoints).counted
        if not self._wants_all_ports:
            lowest = sorted(counted, key=lambda port: (port[1] != "tcp", port))[:1]
            counted = counted & self._routes.labelled if self._routes.labelled else set(lowest)
        named = {port for port in endpoints.open if port[0] in self._settings.ports}
        ports = set(endpoints.open) if self._wants_all_ports else (counted | routed | named) & endpoints.open.keys()
        found: dict[Port, _Instance] = {}
        # If several ports have the same ``SERVICE_ID``, the first one gets it without a suffix. Ports that are not in ``counted`` come
        # last: they do not change the others' names, and must not take their ID either.
        for port in sorted(
            self._selected_ports(ports, routed | named), key=lambda port: (port not in counted, port in endpoints.unreachable)
        ):
            has_suffix = len(counted if port in counted else counted | ports) > 1
            try:
                found[port] = self._instance(port, endpoints.open[port], {each.id for each, _ in found.values()}, has_suffix=has_suffix)
            except BadRequest as error:
                self.problems.append(str(error))
        return dict(sorted(found.items()))

    def _selected_ports(self, ports: set[Port], named: set[Port]) -> list[Port]:
        selected = sorted(port for port in ports if not self._settings.get(port[0], "IGNORE"))
        if len(selected) > MAX_INSTANCES:
            self.problems.append(
                f"it has more than {MAX_INSTANCES} ports, so port ranges are skipped, except for ports specified in a label"
            )
            selected = [port for port in selected if port in named or not {(port[0] - 1, port[1]), (port[0] + 1, port[1])} & ports]
        return selected[:MAX_INSTANCES]

    def _instance(self, port: Port, endpoint: tuple[str, int], used_ids: Collection[str], *, has_suffix: bool) -> _Instance:
        settings, project = self._settings, self._container.project
        number, protocol = port
        other = [] if protocol == "tcp" else [protocol]
        name = settings.get(number, "NAME") or self._guess
        if has_suffix and not settings.only_for(number, "NAME"):
            name += f"-{number}"
        service_id = settings.get(number, "ID")
        if not service_id or service_id in used_ids:
            service_id = ":".join([service_id or self._id, str(number), *other])
        tags, meta = [*settings.tags(number), *other], settings.meta(number)
        if project:
            tags += [] if project in tags else [project]
            meta["compose-project"] = project
        if not settings.get(number, "NAME"):
            tags.append(GUESSED + project)
        checks = settings.checks(port, *endpoint)
        check_service_meta(meta, f"port {number}")
        service = Service(service_id, name, tags=tuple(tags), address=endpoint[0], port=endpoint[1], meta=meta)
        return service, name_checks(service, checks)


def _health(container: Container, signals: Collection[str]) -> tuple[HealthStatus, str]:
    state = container.state
    health = state.health.status if state.health is not None else ""
    if state.status != "running":
        return HealthStatus.CRITICAL, f"The container is {state.status}."
    if {_signal_number(container.config.stop_signal or "TERM"), _signal_number("KILL")} & set(map(_signal_number, signals)):
        return HealthStatus.CRITICAL, "The container is stopping."
    if health in ("", "none"):
        return HealthStatus.PASSING, "The container is running."
    if health == "healthy":
        return HealthStatus.PASSING, "The container is healthy."
    return HealthStatus.CRITICAL, f"The container is {'starting' if health == 'starting' else 'unhealthy'}."


def _signal_number(signal: str) -> str:
    name = signal.upper().removeprefix("SIG")
    return str(_SIGNALS.get(name, name))
