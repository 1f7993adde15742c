"""Discovers the containers of a Docker or Podman engine, and delivers their service instances for registration. It only reads from the
engine.

Events and periodic lists only say which containers to inspect; the inspection is authoritative. So the next list makes up for a lost event.
The exit of a container needs no inspection: a Docker that shuts down closes its socket first, and then reports exits on the open streams.

A ``Group`` holds the instances of one container. A Traefik *item* is a router, service or middleware. The engine is *silent* while it does
not respond. ``Surroundings`` are the facts about a container that take further requests: its image, its network, and the container whose
network it shares. ``Clashes`` reads from the catalog which items the cluster's containers define.
"""

import asyncio
import contextlib
import re
from typing import Final
from urllib.parse import quote

import msgspec
from msgspec.structs import replace

from rostra.common.model.catalog import HealthStatus
from rostra.common.net.http_exchange import ExchangeError, Tail
from rostra.local.checks.dialing import DialError, reason
from rostra.local.checks.docker_engine import DockerEngine, Lines
from rostra.local.records import STATED
from rostra.local.sources.container_clashes import Clashes
from rostra.local.sources.container_endpoints import Rules
from rostra.local.sources.container_instances import group_of
from rostra.local.sources.container_pools import PoolMember, with_pools
from rostra.local.sources.container_reach import closed_instances, has_address, with_closed, without_ports_of_machine
from rostra.local.sources.container_references import defined_by, needed_by, restore_docker_references
from rostra.local.sources.container_responses import ALIVE, Container, Event, Surroundings
from rostra.local.sources.container_surroundings import surroundings_of
from rostra.local.sources.feed import Group, Receiver, with_unknown_status

LIST_INTERVAL_S: Final = 30.0
"""Interval of the lists, and the time that the engine has for one."""
INSPECT_TIMEOUT_S: Final = 10.0
REINSPECT_S: Final = 1.0
"""A container is inspected a second time, this long after an event: Podman announces a new health before it has stored it."""
SUBSCRIBE_S: Final = 0.25
"""Time for the engine to start the stream of events before the first list. Podman does not confirm it before its first event."""
RECONNECT_S: Final = 1.0
PROBE_S: Final = 10.0
"""While the engine does not respond, the ports of the instances are tried at this interval."""
MAX_CONCURRENT_INSPECTIONS: Final = 8
"""Maximum number of concurrent inspections. One container that hangs in the engine delays no other."""
MAX_RESPONSE_BYTES: Final = 1 << 20
"""Maximum size of an inspection or an event. A usual inspection has 5 KiB."""

_FAILURES: Final = (DialError, ExchangeError, OSError)
_EVENTS: Final = "/events?filters=" + quote('{"type":["container","network"]}')
_WITHOUT_EFFECT: Final = ("exec", "attach", "detach", "resize", "top", "archive", "copy", "create", "init", "mount", "unmount", "sync")
_ID: Final = re.compile(r"[0-9a-f]{64}")
_FIELD_ID: Final = re.compile(rb'"I[dD]"(?<!\\"I.") ?: ?"([0-9a-f]{64})"')
_LONGEST_FIELD: Final = 80


class Containers:
    """The ``Source`` of services for a container engine. It passes the complete list of groups to a ``Receiver``, which registers them. It
    reconnects after each failure."""

    name = "docker"

    def __init__(self, engine: DockerEngine, rules: Rules, token: str = "", clashes: Clashes | None = None) -> None:
        self.token = token
        self._clashes = clashes
        self._engine = engine
        self._rules = rules

    async def run(self, receiver: Receiver) -> None:
        known = _ContainerCache(self._rules.address, receiver, self._clashes)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(known.probe_in_silence(), name="containers: ports")
            if self._clashes is not None:
                tasks.create_task(self._clashes.run(known.current_groups, known.on_catalog_changed), name="containers: clashes")
            while True:
                try:
                    await _Connection(self._engine, self._rules, known).run()
                except* _FAILURES as errors:
                    known.fail(errors.exceptions[0])
                await asyncio.sleep(RECONNECT_S)


class _ContainerCache:
    """The last known state of all containers, kept across connections. It delivers their instances to the receiver."""

    def __init__(self, node_address: str, receiver: Receiver, clashes: Clashes | None) -> None:
        self.groups: dict[str, Group] = {}
        """The group of every running container by ID, also those without instances."""
        self.containers: dict[str, Container] = {}
        """The last successful inspection of each."""
        self.surroundings: dict[str, Surroundings] = {}
        self._node_address = node_address
        self._receiver = receiver
        self._clashes = clashes
        self._needed: dict[str, set[str]] = {}
        """Traefik's items that a container expects from others, by its ID."""
        self._defined: dict[str, set[str]] = {}
        """Traefik's items that a container defines, by its ID. They count before the catalog has them."""
        self._members: dict[str, PoolMember] = {}
        """For each container with instances, by ID: the Traefik services (*pools*) that it may share with other containers."""
        self._restored_references: dict[str, tuple[Group, set[str], Group]] = {}
        """The last arguments and result of ``restore_docker_references``, by ID. Each event delivers all groups."""
        self._address_owner: tuple[str, Container] | None = None
        """The container that has the node's address, with its ID. Then the agent runs in a container, without the host's network."""
        self._is_silent = asyncio.Event()
        self._closed: set[str] = set()
        """IDs of the instances whose port was closed at the last probe since the engine fell silent."""

    def store_inspection(self, container_id: str, container: Container, surroundings: Surroundings) -> None:
        self.containers[container_id] = container
        self.surroundings[container_id] = surroundings
        if has_address(container, self._node_address):
            self._address_owner = container_id, container

    def put(self, container_id: str, group: Group | None) -> None:
        """Stores the group at the end of ``groups``, because the later one counts if two containers briefly have the same name. None means
        that the container has exited."""
        for table in (self.groups, self._needed, self._defined, self._restored_references, self._members):
            table.pop(container_id, None)
        if group is None:
            return
        self.groups[container_id] = group
        self._defined[container_id] = defined_by(group)
        if group.services:
            self._members[container_id] = PoolMember(self.containers[container_id].config, group)
        if group.services and (needed := needed_by(self.containers[container_id], group)):
            self._needed[container_id] = needed

    async def refresh_catalog_for(self, container: Container) -> None:
        """Reads the catalog if the container's tags depend on it. Tags that differ from a replica's make Traefik drop the route."""
        if self._clashes is not None and any(key.startswith("traefik.") for key in container.config.labels or ()):
            await self._clashes.refresh()

    def on_catalog_changed(self) -> None:
        if self._needed or any(each.candidates for each in self._members.values()):
            self.amend()

    def sharing_network_of(self, container_id: str) -> list[str]:
        """Returns the containers that use the network of this one. They refer to it by name or by ID, whichever Docker was given."""
        container = self.containers.get(container_id)
        name = container.name.removeprefix("/") if container is not None else ""
        sharers = ((key, each.network_owner_id) for key, each in self.containers.items() if each.network_owner_id)
        return [key for key, owner in sharers if owner == name or container_id.startswith(owner)]

    def deliver(self) -> None:
        """Passes all groups to the receiver, and records that the engine responds."""
        self._is_silent.clear()
        self._closed.clear()
        self._receiver.deliver(self.current_groups())

    def fail(self, error: Exception) -> None:
        why = "timed out" if isinstance(error, TimeoutError) else reason(error)
        self._receiver.fail(f"The container engine is not responding: {why}.")
        self._is_silent.set()

    def amend(self) -> None:
        """Passes all groups to the receiver without ending a silence of the engine. Instances with a closed port are critical."""
        self._receiver.amend(with_closed(group, self._closed) for group in self.current_groups())

    async def probe_in_silence(self) -> None:
        """Probes the instances' ports while the engine is silent, because a crashed engine reports no exits. Runs until it is cancelled."""
        while True:
            await self._is_silent.wait()
            await asyncio.sleep(PROBE_S)
            if not self._is_silent.is_set():
                continue
            closed = await closed_instances(self.current_groups(), self._node_address)
            if self._is_silent.is_set():
                self._closed = closed
                self.amend()

    def current_groups(self) -> list[Group]:
        """Returns the groups to register. References to Traefik items that no container defines are changed back to ``@docker``, and the
        tags of shared Traefik services are added."""
        groups = {key: self._reachable(key, group) for key, group in self.groups.items() if group.services or group.problem}
        if self._clashes is not None and self._clashes.defined is not None:
            missing = {item for needed in self._needed.values() for item in needed} - self._clashes.defined
            missing.difference_update(*self._defined.values())
            for key, needed in self._needed.items():
                if items := needed & missing:
                    if key not in self._restored_references or self._restored_references[key][:2] != (groups[key], items):
                        self._restored_references[key] = groups[key], items, restore_docker_references(groups[key], items)
                    groups[key] = self._restored_references[key][2]
            groups |= with_pools(groups, self._members, self._clashes.census)
        return list(groups.values())

    def _reachable(self, container_id: str, group: Group) -> Group:
        if self._address_owner is None or not group.services:
            return group
        owner_id, owner = self._address_owner
        shares_network = container_id == owner_id or self.containers[container_id].host_config.network_mode == f"container:{owner_id}"
        return without_ports_of_machine(group, self._node_address, owner, shares_network=shares_network)


class _Connection:
    """One connection to the engine: reads its events, lists its containers and inspects them. It lasts as long as one stream of events."""

    def __init__(self, engine: DockerEngine, rules: Rules, known: _ContainerCache) -> None:
        self._engine = engine
        self._rules = rules
        self._known = known
        self._groups = known.groups
        self._tasks = asyncio.TaskGroup()
        self._has_failed = False
        """A request has failed. From then on, only events count."""
        self._slots = asyncio.Semaphore(MAX_CONCURRENT_INSPECTIONS)
        self._inspections: dict[str, asyncio.Event] = {}
        """The containers that are being inspected. The event is set when an event of the engine names one."""
        self._to_reinspect = set(known.groups)
        """The containers to inspect at the next list, because their last inspection has failed, or events may have been lost."""
        self._awaited: set[str] | None = None
        """The containers of the first list that are not inspected yet."""
        self._signals: dict[str, set[str]] = {}
        """The signals that were sent to each container since its start, by ID."""
        self._died: set[str] = set()
        """The containers that have died since their current inspection started. Its response may be older than that."""

    async def run(self) -> None:
        """Runs until the stream closes, or the engine responds again after a failed request. Then raises one of ``_FAILURES`` in an
        exception group."""
        async with self._tasks:
            self._tasks.create_task(self._read_events(), name="containers: events")
            await asyncio.sleep(SUBSCRIBE_S)
            while True:
                try:
                    ids = await self._list()
                except _FAILURES as error:
                    self._fail(error)
                    return  # the task group waits for the other tasks
                registered = {key for key, group in self._groups.items() if group.services}  # Podman may send no health events
                due = (ids ^ self._groups.keys()) | self._to_reinspect | registered
                for container_id in due:
                    self._schedule_inspection(container_id)
                if self._awaited is None:
                    self._awaited = due
                    self._deliver()
                await asyncio.sleep(LIST_INTERVAL_S)

    async def _list(self) -> set[str]:
        ids = _Ids()
        async with asyncio.timeout(LIST_INTERVAL_S):
            response = await self._engine.get("/containers/json", ids)
        if response.status != 200 or not response.is_complete or not ids.is_list:
            raise ExchangeError(f"failed to get a complete container list (status {response.status})")
        return ids.found

    def _fail(self, error: Exception) -> None:
        if not self._has_failed:
            self._has_failed = True
            self._known.fail(error)
            self._tasks.create_task(self._raise_when_back(error), name="containers: waiting for the engine")

    async def _raise_when_back(self, error: Exception) -> None:
        """Raises ``error`` once the engine responds again, to force a new connection: the stream may have died without notice."""
        while True:
            await asyncio.sleep(RECONNECT_S)
            with contextlib.suppress(*_FAILURES):
                await self._list()
                break
        raise error

    async def _read_events(self) -> None:
        response = await self._engine.get(_EVENTS, Lines(self._on_event, MAX_RESPONSE_BYTES))
        raise ExchangeError(f"the event stream ended (status {response.status})")

    def _on_event(self, line: bytes) -> None:
        try:
            event = msgspec.json.decode(line, type=Event)
        except ValueError, msgspec.DecodeError, RecursionError:  # huge labels make a line too long; the ID comes before them
            if found := _FIELD_ID.search(line):
                self._schedule_inspection(found[1].decode()).set()
            return
        attributes = event.actor.attributes or {}
        container_id = attributes.get("container", event.actor.id) if event.type == "network" else event.actor.id
        if event.action.startswith(_WITHOUT_EFFECT) or not _ID.fullmatch(container_id):
            return
        if event.action == "kill" and "signal" in attributes:  # no inspection shows that Docker is stopping a container
            self._signals.setdefault(container_id, set()).add(attributes["signal"][:16])
            if container_id in self._known.containers:
                group = self._group(container_id)
                if _is_critical(group):  # a harmless signal must not clear the warning of a failed inspection
                    self._update(container_id, group)
        elif event.action in ("die", "start"):
            self._signals.pop(container_id, None)
        if event.action == "die":  # an inspection may wait until the engine has cleaned up
            self._died.add(container_id)
            self._update(container_id, None)
        self._schedule_inspection(container_id).set()

    def _schedule_inspection(self, container_id: str) -> asyncio.Event:
        """Starts inspecting the container unless that is in progress. Setting the returned event causes a further inspection."""
        if container_id not in self._inspections:
            self._inspections[container_id] = asyncio.Event()
            self._tasks.create_task(self._inspect_until_stable(container_id), name="containers: inspection")
        return self._inspections[container_id]

    def _inspect_network_sharers(self, container_id: str) -> None:
        for sharer_id in self._known.sharing_network_of(container_id):
            self._schedule_inspection(sharer_id).set()

    async def _inspect_until_stable(self, container_id: str) -> None:
        event_arrived = self._inspections[container_id]
        while True:
            async with self._slots:
                had_event = event_arrived.is_set()
                event_arrived.clear()
                self._died.discard(container_id)
                try:
                    group = await self._inspect(container_id)
                except _FAILURES as error:
                    self._fail(error)
                else:
                    self._update(container_id, None if container_id in self._died else group)
            if not had_event and not event_arrived.is_set():
                del self._inspections[container_id]
                return
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(REINSPECT_S):
                    await event_arrived.wait()

    async def _inspect(self, container_id: str) -> Group | None:
        """Inspects a container and returns its instances, or None if it has exited."""
        self._to_reinspect.discard(container_id)
        tail = Tail(MAX_RESPONSE_BYTES)
        try:
            async with asyncio.timeout(INSPECT_TIMEOUT_S):
                response = await self._engine.get(f"/containers/{container_id}/json", tail, limit=MAX_RESPONSE_BYTES)
            if response.status == 404:
                return None
            if tail.total > MAX_RESPONSE_BYTES:
                return Group(
                    self._last(container_id).name, problem=f"its labels and settings exceed the limit of {MAX_RESPONSE_BYTES} bytes"
                )
            if response.status == 200:
                container = msgspec.json.decode(tail.data, type=Container)
                if container.state.status not in ALIVE:
                    return None
                async with asyncio.timeout(INSPECT_TIMEOUT_S):
                    surroundings = await surroundings_of(container, self._engine)
                before = self._known.containers.get(container_id)
                if before is None or before.config != container.config:
                    await self._known.refresh_catalog_for(container)
                self._known.store_inspection(container_id, container, surroundings)
                if container != before:
                    self._inspect_network_sharers(container_id)
                return self._group(container_id)
            why = f"status {response.status}"
        except TimeoutError:
            why = "timed out"
        except (ValueError, msgspec.DecodeError, RecursionError) as error:
            why = str(error)
        self._to_reinspect.add(container_id)
        group = with_unknown_status(self._last(container_id), f"The engine cannot inspect the container: {why}.")
        return replace(group, problem=f"the engine cannot inspect it: {why}")

    def _group(self, container_id: str) -> Group:
        signals = self._signals.get(container_id, ())
        return group_of(self._known.containers[container_id], self._rules, signals, self._known.surroundings[container_id])

    def _last(self, container_id: str) -> Group:
        """Returns the container's last group, or a placeholder that says that its instances are not known yet."""
        return self._groups.get(container_id) or Group(f"container {container_id[:12]}", is_unread=True)

    def _update(self, container_id: str, group: Group | None) -> None:
        has_changed = group != self._groups.get(container_id)
        if has_changed:
            self._known.put(container_id, group)
        if group is None:
            if container_id in self._known.containers:
                self._inspect_network_sharers(container_id)
                del self._known.containers[container_id], self._known.surroundings[container_id]
            self._signals.pop(container_id, None)
        if self._awaited and container_id in self._awaited:
            self._awaited.remove(container_id)
            has_changed = True
        if has_changed:
            self._deliver()

    def _deliver(self) -> None:
        if self._has_failed:
            self._known.amend()
        elif self._awaited is not None and not self._awaited:
            self._known.deliver()


def _is_critical(group: Group) -> bool:
    return any(check.type == STATED and check.status is HealthStatus.CRITICAL for _, checks in group.services for check in checks)


class _Ids(Tail):
    """Finds the IDs in a list of containers as it arrives. The list has all labels, so one container can make it too large to keep. A
    label that looks like an ID costs one inspection."""

    def __init__(self) -> None:
        super().__init__(0)
        self.found: set[str] = set()
        self.is_list = False
        self._rest = b""

    def write(self, data: bytes) -> None:
        self.is_list |= not self.total and data.startswith(b"[")
        self.total += len(data)
        data = self._rest + data
        self.found.update(each.decode() for each in _FIELD_ID.findall(data))
        self._rest = data[-_LONGEST_FIELD:]
