"""The source of containers: follows a Docker or Podman engine, and only reads from it.

Each event and each list says which containers to inspect, and the inspection has the last word. So the next list makes up for a lost event.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from typing import Final
from urllib.parse import quote

import msgspec
from msgspec.structs import replace

from rostra.common.http_exchange import ExchangeError, Tail
from rostra.local.checks.dialing import DialError, reason
from rostra.local.checks.docker_engine import DockerEngine, Lines
from rostra.local.sources.container_answers import Container, Event
from rostra.local.sources.container_instances import ALIVE, Rules, group_of
from rostra.local.sources.feed import Group, Receiver, doubted

LIST_S: Final = 30.0
"""Interval of the lists, and the time that the engine has for one."""
INSPECT_S: Final = 10.0
AGAIN_S: Final = 1.0
"""A container is inspected a second time, this long after an event: Podman announces a new health before it has stored it."""
SUBSCRIBE_S: Final = 0.25
"""Time for the engine to begin the stream of events before the first list. Podman does not confirm it before its first event."""
RECONNECT_S: Final = 1.0
AT_ONCE: Final = 8
"""Most inspections at the same time. One container that hangs in the engine delays no other."""
MAX_ANSWER_BYTES: Final = 1 << 20
"""Of an inspection or an event. A usual inspection has 5 KiB."""

_EVENTS: Final = "/events?filters=" + quote('{"type":["container","network"]}')
_WITHOUT_EFFECT: Final = ("exec", "attach", "detach", "resize", "top", "archive", "copy", "create", "init", "mount", "unmount", "sync")
_ID: Final = re.compile(r"[0-9a-f]{64}")
_FIELD_ID: Final = re.compile(rb'"I[dD]"(?<!\\"I.") ?: ?"([0-9a-f]{64})"')
_LONGEST_FIELD: Final = 80


class Containers:
    """A ``Source``."""

    name = "docker"

    def __init__(self, engine: DockerEngine, rules: Rules, token: str = "") -> None:
        self.token = token
        self._engine = engine
        self._rules = rules
        self._groups: dict[str, Group] = {}

    async def run(self, receiver: Receiver) -> None:
        while True:
            try:
                async with asyncio.TaskGroup() as tasks:
                    await _Connection(self._engine, self._rules, self._groups, receiver, tasks).run()
            except* (DialError, ExchangeError, OSError) as errors:
                first = errors.exceptions[0]
                why = "timed out" if isinstance(first, TimeoutError) else reason(first)
                receiver.fail(f"The container engine does not answer: {why}.")
            await asyncio.sleep(RECONNECT_S)


class _Connection:
    """Lasts as long as one stream of events. ``groups`` has every living container by ID, also those without instances."""

    def __init__(self, engine: DockerEngine, rules: Rules, groups: dict[str, Group], receiver: Receiver, tasks: asyncio.TaskGroup) -> None:
        self._engine = engine
        self._rules = rules
        self._groups = groups
        self._receiver = receiver
        self._tasks = tasks
        self._slots = asyncio.Semaphore(AT_ONCE)
        self._named: dict[str, asyncio.Event] = {}
        """The containers that are being inspected. The event is set when an event of the engine names one."""
        self._unsure = set(groups)
        """The next list causes their inspection: the last one has failed, or events may have been lost."""
        self._awaited: set[str] | None = None
        """The containers of the first list that are not inspected yet."""
        self._signals: dict[str, set[str]] = {}

    async def run(self) -> None:
        self._tasks.create_task(self._read_events(), name="containers: events")
        await asyncio.sleep(SUBSCRIBE_S)
        while True:
            ids = _Ids()
            async with asyncio.timeout(LIST_S):
                response = await self._engine.get("/containers/json", ids)
            if response.status != 200 or not response.is_complete or not ids.is_list:
                raise ExchangeError(f"no complete list of containers, with status {response.status}")
            due = (ids.found ^ self._groups.keys()) | self._unsure
            for container_id in due:
                self._look_at(container_id)
            if self._awaited is None:
                self._awaited = due
                self._deliver()
            await asyncio.sleep(LIST_S)

    async def _read_events(self) -> None:
        response = await self._engine.get(_EVENTS, Lines(self._take_event, MAX_ANSWER_BYTES))
        raise ExchangeError(f"the stream of events has ended, with status {response.status}")

    def _take_event(self, line: bytes) -> None:
        try:
            event = msgspec.json.decode(line, type=Event)
        except (ValueError, msgspec.DecodeError, RecursionError):  # huge labels make a line too long; the ID comes before them
            if found := _FIELD_ID.search(line):
                self._look_at(found[1].decode()).set()
            return
        attributes = event.actor.attributes or {}
        container_id = attributes.get("container", event.actor.id) if event.type == "network" else event.actor.id
        if event.action.startswith(_WITHOUT_EFFECT) or not _ID.fullmatch(container_id):
            return
        if event.action == "kill" and "signal" in attributes:  # no inspection shows that Docker is stopping a container
            self._signals.setdefault(container_id, set()).add(attributes["signal"][:16])
        elif event.action in ("die", "start"):
            self._signals.pop(container_id, None)
        if event.action == "die" and container_id in self._groups:  # an inspection may wait until the engine has cleaned up
            self._note(container_id, None)
        self._look_at(container_id).set()

    def _look_at(self, container_id: str) -> asyncio.Event:
        if container_id not in self._named:
            self._named[container_id] = asyncio.Event()
            self._tasks.create_task(self._follow(container_id), name="containers: inspection")
        return self._named[container_id]

    async def _follow(self, container_id: str) -> None:
        named = self._named[container_id]
        while True:
            async with self._slots:
                was_named = named.is_set()
                named.clear()
                self._note(container_id, await self._inspect(container_id))
            if not was_named and not named.is_set():
                del self._named[container_id]
                return
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(AGAIN_S):
                    await named.wait()

    async def _inspect(self, container_id: str) -> Group | None:
        """Returns None if the container has ended."""
        self._unsure.discard(container_id)
        before, tail = self._groups.get(container_id) or Group(f"container {container_id[:12]}"), Tail(MAX_ANSWER_BYTES)
        try:
            async with asyncio.timeout(INSPECT_S):
                response = await self._engine.get(f"/containers/{container_id}/json", tail, limit=MAX_ANSWER_BYTES)
            if response.status == 404:
                return None
            if tail.total > MAX_ANSWER_BYTES:
                return Group(before.name, problem=f"its labels and settings have more than {MAX_ANSWER_BYTES} bytes")
            if response.status == 200:
                container = msgspec.json.decode(tail.data, type=Container)
                return group_of(container, self._rules, self._signals.get(container_id, ())) if container.state.status in ALIVE else None
            why = f"status {response.status}"
        except TimeoutError:
            why = "timed out"
        except (ValueError, msgspec.DecodeError, RecursionError) as error:
            why = str(error)
        self._unsure.add(container_id)
        return replace(doubted(before, f"The engine cannot inspect the container: {why}."), problem=f"the engine cannot inspect it: {why}")

    def _note(self, container_id: str, group: Group | None) -> None:
        is_news = group != self._groups.get(container_id)
        if group is None:
            self._groups.pop(container_id, None)
            self._signals.pop(container_id, None)
        elif is_news:
            self._groups.pop(container_id, None)  # if two have one name for a moment, the later one counts
            self._groups[container_id] = group
        if self._awaited and container_id in self._awaited:
            self._awaited.remove(container_id)
            is_news = True
        if is_news:
            self._deliver()

    def _deliver(self) -> None:
        if self._awaited is not None and not self._awaited:
            self._receiver.deliver(group for group in self._groups.values() if group.services or group.problem)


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
