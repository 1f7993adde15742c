"""Detects conflicts between this machine's containers and the other containers in the cluster, and reports them in ``rostra status``.

There are two kinds. A service name that rostra guessed, for lack of ``SERVICE_NAME``, is used in two Compose projects. Or a Traefik *item*
(a router, service or middleware) has two different definitions, or is referenced but has none.

The other container may be on any machine. The catalog's list of services has all tags of each service, so watching that list is enough. A
``Group`` holds the instances of one container. An instance with a guessed name has the tag ``GUESSED``, followed by its project. The tag
``BY_NAME`` marks an instance that also joins the Traefik service named after its ``SERVICE_NAME``.
"""

import asyncio
import contextlib
import logging
import math
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Final

from rostra.common.loop.time_slices import TimeSlice
from rostra.common.model.catalog import Service, ServiceSummary
from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import SERVICES
from rostra.common.rpc.caller import acting_for
from rostra.common.telemetry import troubles
from rostra.errors import RostraError
from rostra.local.sources.container_instances import GUESSED
from rostra.local.sources.container_pools import TraefikIndex, label_name
from rostra.local.sources.container_references import defined_in, references
from rostra.local.sources.container_routes import BY_NAME, LABEL, normal_name
from rostra.local.sources.feed import RETRY_S, Group, printable
from rostra.views.reader import Reader, Reading
from rostra.views.streams.activity import IS_BACKGROUND

log = logging.getLogger("rostra.local")

PAUSE_S: Final = 1.0
"""The pause between two comparisons. In a large cluster, the list changes all the time."""
REFRESH_S: Final = 2.0
"""Longest time that a container with Traefik's labels waits for the catalog."""


class Clashes:
    """Compares this machine's containers with the catalog. ``secret`` returns the token that registers them."""

    def __init__(self, reader: Reader, secret: Callable[[], str]) -> None:
        self.defined: set[str] | None = None
        """Traefik's items in the catalog, at the last reading. None before the first."""
        self.census = TraefikIndex()
        """An index of those items' settings, at the same reading."""
        self._reader = reader
        self._secret = secret
        self._services: list[ServiceSummary] = []
        self._index = 0
        self._refreshing = asyncio.Lock()
        self._fresh_until = -math.inf

    async def run(self, get_groups: Callable[[], Iterable[Group]], on_redefined: Callable[[], None]) -> None:
        """Runs until it is cancelled, and calls ``on_redefined`` after changes of ``defined``. While the catalog cannot be read, the last
        result stays."""
        IS_BACKGROUND.set(True)
        compared = announced = None
        while True:
            groups = [group for group in get_groups() if _can_clash(group)]
            try:
                if groups:
                    await self._read()
                index = self._index
                if announced is not self.defined:
                    announced = self.defined
                    on_redefined()
                if compared != (index, groups):
                    compared = index, groups
                    for kind, texts in (await clashes(groups, self._services)).items():
                        _report(kind, texts)
                if groups:
                    with acting_for(self._secret()):
                        await self._reader.wait((SERVICES,), Consistency.STALE, partial(_has_new_index, index), timeout_s=RETRY_S)
            except RostraError as error:
                log.debug("failed to compare containers with the catalog", extra={"reason": error})
            await asyncio.sleep(PAUSE_S)

    async def refresh(self) -> None:
        """Updates ``defined``, if the catalog responds soon. Calls within ``RETRY_S`` share one try."""
        loop = asyncio.get_running_loop()
        async with self._refreshing:
            if loop.time() >= self._fresh_until:
                with contextlib.suppress(RostraError, TimeoutError):
                    async with asyncio.timeout(REFRESH_S):
                        await self._read()
                self._fresh_until = loop.time() + RETRY_S

    async def _read(self) -> None:
        with acting_for(self._secret()):
            view = (await self._reader.read((SERVICES,), Consistency.STALE)).views[0]
        if self.defined is not None and view.index == self._index:
            return
        index, services = view.index, [each for each in view.values() if isinstance(each, ServiceSummary)]
        time_slice = TimeSlice()
        defined: set[str] = set()
        census = TraefikIndex()
        for summary in services:
            if time_slice.is_over():
                await time_slice.next()
            if "traefik.enable=false" not in summary.tags or "traefik.enable=true" in summary.tags:
                defined |= defined_in(summary.tags)
                census.add(summary.name, summary.tags)
        self.census = census
        self._index, self._services, self.defined = index, services, defined


async def clashes(groups: Sequence[Group], services: Sequence[ServiceSummary]) -> dict[str, list[str]]:
    """Returns a message for each conflict, grouped by the kind of problem."""
    time_slice = TimeSlice()
    listed = {each.name.lower(): each.tags for each in services}
    guessed = set()
    own: dict[str, dict[str, list[str]]] = {}  # the containers, by key and value
    missing: dict[str, str] = {}  # a container that refers to each item
    by_name: dict[str, tuple[str, Service]] = {}  # container and instance, for each of Traefik's services that has its name
    for group in groups:
        if time_slice.is_over():
            await time_slice.next()
        for service, _ in group.services:
            if not set(service.tags).issubset(listed.get(service.name.lower(), ())):  # it has not reached the catalog yet
                continue
            for key, value in _definitions(service.tags):
                own.setdefault(key, {}).setdefault(value, []).append(group.name)
                missing |= dict.fromkeys(references(key, value, "consulcatalog"), group.name)
            if BY_NAME in service.tags:
                pools = (item for item in defined_in(service.tags) if item.endswith(f".services.{normal_name(service.name)}"))
                by_name |= dict.fromkeys(pools, (group.name, service))
            if _projects(service.tags):
                guessed.add(service.name.lower())
    shared = []
    differing: dict[str, str] = {}
    for summary in services:
        if time_slice.is_over():
            await time_slice.next()
        if summary.name.lower() in guessed and len(projects := _projects(summary.tags)) > 1:
            shared.append(f"{summary.name} is in the projects {' and '.join(projects)}.")
        for item in _items(summary) if missing else ():
            missing.pop(item, None)
        for item in defined_in(summary.tags) & by_name.keys() if by_name else ():
            name, service = by_name[item]
            if _is_used_by_unrelated(service, summary):
                differing[name] = f"{name}: because of its SERVICE_NAME, it receives requests for {item} of {summary.name}."
        for key, value in _definitions(summary.tags):
            for other in own.get(key, {}).keys() - {value}:
                differing |= {name: f"{name}: {key} differs in an instance of {summary.name}." for name in own[key].pop(other)}
    differing |= {name: f"{name}: no registered container defines {item}." for item, name in missing.items()}
    return {"shared_name": shared, "route_clash": sorted(differing.values())}


def _is_used_by_unrelated(service: Service, summary: ServiceSummary) -> bool:
    """Whether an unrelated container uses the Traefik service named after ``service``, which ``summary`` also defines.

    If both have the same name in the catalog, only a router that ``service`` lacks reveals an unrelated container.
    """
    if summary.name.lower() != service.name.lower():
        return True
    name = normal_name(service.name)
    others = dict(_definitions(summary.tags))
    own = dict(_definitions(service.tags))
    return any(key.endswith(".service") and others[key] in (name, f"{name}@consulcatalog") for key in others.keys() - own.keys())


def _can_clash(group: Group) -> bool:
    return any(tag.startswith((GUESSED, "traefik.")) for service, _ in group.services for tag in service.tags)


def _projects(tags: Iterable[str]) -> list[str]:
    return sorted(tag.removeprefix(GUESSED) or "(none)" for tag in tags if tag.startswith(GUESSED))


def _definitions(tags: Sequence[str]) -> Iterable[tuple[str, str]]:
    """Yields the labels in which all containers must agree."""
    for tag in tags if "traefik.enable=false" not in tags else ():
        key, _, value = tag.partition("=")
        if (found := LABEL.fullmatch(key)) and not found[4].lower().startswith("loadbalancer.server."):
            key = f"traefik.{found[1].lower()}.{found[2].lower()}.{label_name(found[3])}.{found[4].lower()}"
            yield key, value.replace(", ", ",")


def _items(summary: ServiceSummary) -> Iterable[str]:
    """Yields the items that a service defines, or that Traefik may generate for it."""
    for protocol in ("http", "tcp", "udp"):
        yield f"{protocol}.services.{normal_name(summary.name)}"
    yield from defined_in(summary.tags)


def _report(kind: str, texts: Sequence[str]) -> None:
    if texts:
        troubles.report(kind, printable(" ".join(texts)) + (f" Total: {len(texts):,}." if len(texts) > 1 else ""))
    else:
        troubles.clear(kind)


def _has_new_index(index: int, reading: Reading) -> bool:
    return reading.views[0].index != index
