"""Adds the Traefik services that a container shares with other containers. Does no I/O.

A container's name is *guessed* if it has no ``SERVICE_NAME``. If it also has no label for a Traefik service, it gets an *implied* service,
which only its own Compose project shares. It also joins these further services, called *pools*:

- one for each router that it has in common with a container of the same name, such as a replica from ``docker run`` or another project;
- the one with its name in the catalog, which Traefik's own files may use, unless an unrelated container already uses that name. A *census*
  is a ``TraefikIndex``: an index of the Traefik settings of some containers. A ``Group`` holds the instances of one container.

If a container on another machine uses a guessed name for its own service, the two share that service until the next reconciliation, or
permanently if this agent's token cannot read the other container's service.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from msgspec.structs import replace

from rostra.common.model.catalog import Service
from rostra.local.sources.container_instances import GUESSED
from rostra.local.sources.container_labels import Settings
from rostra.local.sources.container_references import defined_in
from rostra.local.sources.container_responses import Config
from rostra.local.sources.container_routes import BY_NAME, LABEL, RENAMED, normal_name
from rostra.local.sources.feed import Group

SHARED: Final = "_shared"
"""Suffix for the name of a shared router. Under the old name, Traefik would drop the router until the agents of all replicas agree."""


def label_name(name: str) -> str:
    """Returns the name of a router as its labels have it, without the suffix that rostra may have added."""
    return name.removesuffix(RENAMED if name.endswith(RENAMED) else SHARED)


class TraefikIndex:
    """An index of the Traefik settings in the tags of some instances. Routers and services are written like ``http.routers.web``.

    ``get`` takes one of these subjects, where NAME is a service's name in the catalog:

    - ``"projects", NAME``: the Compose projects in which the name was guessed.
    - ``"owners", SERVICE``: the names that define this Traefik service.
    - ``"targets", NAME`` and optionally a router: the Traefik services that the routers lead to.
    - ``"settings", NAME`` and optionally a router: the other settings of the routers.
    """

    def __init__(self) -> None:
        self._facts: dict[tuple[str, ...], set[str]] = {}

    def add(self, name: str, tags: Iterable[str]) -> None:
        name = normal_name(name).lower()
        for tag in tags:
            key, _, value = tag.partition("=")
            if tag.startswith(GUESSED):
                self._record(value, "projects", name)
            elif found := LABEL.fullmatch(key):
                protocol, kind, field = found[1].lower(), found[2].lower(), found[4].lower()
                router = f"{protocol}.routers.{label_name(found[3])}"
                value = value.replace("@docker", "").replace("@consulcatalog", "")
                if kind == "services":
                    self._record(name, "owners", f"{protocol}.services.{found[3]}")
                elif kind == "routers" and field == "service":
                    self._record(value, "targets", name)
                    self._record(value, "targets", name, router)
                elif kind == "routers":
                    self._record(f"{router}.{field}={value}", "settings", name)
                    self._record(f"{field}={value}", "settings", name, router)

    def update(self, other: TraefikIndex) -> None:
        for subject, values in other._facts.items():
            self._facts.setdefault(subject, set()).update(values)

    def get(self, *subject: str) -> set[str]:
        return self._facts.get(subject, set())

    def _record(self, value: str, *subject: str) -> None:
        self._facts.setdefault(subject, set()).add(value)


class _Pool(NamedTuple):
    """A further service of an instance: a copy of ``implied``. ``router`` leads to it, unless that is empty."""

    instance_id: str
    implied: str
    name: str
    router: str = ""


class PoolMember:
    """The pools that one container may join. Its tags are parsed only once, because each event of the engine causes a pass over all
    containers."""

    def __init__(self, config: Config, group: Group) -> None:
        self.census = TraefikIndex()
        self.candidates: list[tuple[str, _Pool]] = []
        """The pools that it may join, each with the instance's name."""
        self._last: tuple[Group, list[_Pool], Group] = group, [], group
        for service, _ in group.services:
            if "traefik.enable=false" not in service.tags:
                self.census.add(service.name, service.tags)
                self.candidates += [(normal_name(service.name).lower(), pool) for pool in _candidates(service, config)]

    def with_joined_pools(self, group: Group, others: Sequence[TraefikIndex]) -> Group:
        """Returns the container's instances with the tags of the pools that it joins. Reuses the last result if nothing has changed."""
        pools = [pool for name, pool in self.candidates if self._joins(name, pool, others)]
        if self._last[:2] != (group, pools):
            services = [(_joined(service, pools), checks) for service, checks in group.services]
            self._last = group, pools, Group(group.name, services, group.problem)
        return self._last[2]

    def _joins(self, name: str, pool: _Pool, others: Sequence[TraefikIndex]) -> bool:
        """Whether the container joins this pool, given the settings of the other containers. They *agree* on a subject if they have no
        value for it that this container lacks."""

        def agree(*subject: str) -> bool:
            return all(each.get(*subject) <= self.census.get(*subject) for each in others)

        if pool.router:
            return agree("settings", name, pool.router) and not agree("targets", name, pool.router)
        item = f"{pool.implied.rpartition('.')[0]}.{pool.name}"
        if any(each.get("owners", item) - {name} or pool.name in each.get("targets", name) for each in others):
            return False
        return agree("settings", name) and (bool(self.census.get("settings", name)) or agree("projects", name))


def with_pools(groups: Mapping[str, Group], members: Mapping[str, PoolMember], catalog: TraefikIndex) -> dict[str, Group]:
    """Returns the groups that can have further services, by container. This machine's containers count before the catalog has them."""
    concerned = {key: member for key, member in members.items() if member.candidates}
    local = TraefikIndex()
    for member in members.values() if concerned else ():
        local.update(member.census)
    return {key: member.with_joined_pools(groups[key], (local, catalog)) for key, member in concerned.items()}


def _candidates(service: Service, config: Config) -> Iterator[_Pool]:
    """Yields the pools that an instance may join. There are none unless its name is guessed and it has an implied service."""
    if BY_NAME in service.tags or not any(tag.startswith(GUESSED) for tag in service.tags) or Settings(config).has_routes:
        return
    name = normal_name(service.name)
    items = sorted(defined_in(service.tags) - defined_in(config.labels or ()))
    for implied in items:
        protocol, kind, target = implied.split(".")
        # ``rostra-none`` is a dummy service, which only stops Traefik from generating one.
        if kind != "services" or target == "rostra-none":
            continue
        if target != name:
            yield _Pool(service.id, implied, name)
        for found in map(LABEL.fullmatch, service.tags):
            if found and found.group(1, 2, 4) == (protocol, "routers", f"service={target}"):
                router = label_name(found[3])
                yield _Pool(service.id, implied, f"{name}_{router}{SHARED}", f"{protocol}.routers.{router}")


def _joined(service: Service, pools: Iterable[_Pool]) -> Service:
    tags = list(service.tags)
    for pool in pools:
        if pool.instance_id != service.id:
            continue
        old, new = f"traefik.{pool.implied}.", f"traefik.{pool.implied.rpartition('.')[0]}.{pool.name}."
        tags += [new + tag.removeprefix(old) for tag in service.tags if tag.startswith(old)]
        tags = [_relinked(tag, pool) for tag in tags]
    return replace(service, tags=tuple(tags))


def _relinked(tag: str, pool: _Pool) -> str:
    """Returns the tag with the pool's router renamed and pointed at the pool. Other tags are returned unchanged."""
    found = LABEL.fullmatch(tag)
    if not found or f"{found[1]}.{found[2]}.{label_name(found[3])}" != pool.router:
        return tag
    setting = f"service={pool.name}" if found[4].startswith("service=") else found[4]
    return f"traefik.{pool.router}{SHARED}.{setting}"
