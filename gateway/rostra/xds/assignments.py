"""Tracks the endpoints of each name that xDS clients use. An *assignment* is the list of endpoints for one name, zone and token, and is
shared by all such clients.

Each assignment has a task that waits for changes in the view of its service. A change is sent immediately, but the next one only after a
delay that grows with the number of clients, so that a flapping service cannot use up the CPU. The newest state is always what is sent.

Clients keep their endpoints while they receive nothing, but they trust an empty list. So nothing is sent until the catalog has caught up
with the leader once since startup, nor while no server responds. A token that may not read a service gets an error for that name, not an
empty list.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple, Protocol

from rostra.common.loop.time_slices import in_slices
from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import Topic, TopicKind
from rostra.common.part import Part
from rostra.errors import Busy, PermissionDenied, RostraError, Timeout, Unavailable
from rostra.views.access.callers import TokenUnchecked
from rostra.views.reader import Reader, Reading
from rostra.xds import metrics
from rostra.xds.names import Names
from rostra.xds.resources import ENDPOINTS, Endpoints
lazy from rostra.xds.endpoints import Assignment, any_instance, assign, passing_instance
lazy from rostra.xds.messages import packed

log = logging.getLogger("rostra.xds")

MAX_ASSIGNMENTS: Final = 2048
"""Maximum number of assignments."""
MAX_REPORTED: Final = 4096
"""Maximum number of unusable instances that are logged."""
DELAY_PER_CLIENT_S: Final = 0.0015
"""Minimum delay between two updates, per client. Sending one costs about 0.3 ms, so updates take at most a fifth of a CPU. The time spent
computing the endpoints is limited to the same share."""
NOTIFY_BATCH_SIZE: Final = 16
"""Number of clients that are notified in one iteration of the event loop."""
MAX_INLINE_INSTANCES: Final = 1000
"""Maximum number of instances that are sorted into localities without a thread. That takes 2 ms."""
WAIT_S: Final = 60.0
RETRY_S: Final = 0.5


type ViewState = tuple[int, ...] | str
"""What identifies the contents of a view: its snapshot number and index, or for an empty view the reason for a denial, if any."""


class Watcher(Protocol):
    """A client that watches assignments."""

    def change(self, name: str, endpoints: Endpoints) -> None: ...

    def fail(self, error: Exception) -> None:
        """Called if the token may not be used, or for a bug. No further calls follow."""
        ...


class AssignmentKey(NamedTuple):
    """Identifies an assignment. ``token`` is empty if the client has none, or if access control is off."""

    name: str
    zone: str
    token: str


class _SharedAssignment:
    """An assignment with its watchers. ``seen`` is the state of the view from which the endpoints were computed."""

    __slots__ = ("endpoints", "seen", "task", "watchers")

    def __init__(self) -> None:
        self.endpoints: Endpoints | None = None
        self.seen: ViewState = ()
        self.task: asyncio.Task[None] | None = None
        self.watchers: dict[Watcher, None] = {}


class Assignments(Part):
    """All assignments of the process. ``reader_for`` returns the views as a token may see them, and ``refusal`` the reason why a token
    cannot find any instance of a service (``rostra.xds.access``)."""

    name = "xds"

    def __init__(
        self,
        reader: Reader,
        reader_for: Callable[[str], Reader],
        names: Names,
        *,
        only_passing: bool,
        refusal: Callable[[str, str], str] = lambda token, service: "",
    ) -> None:
        self._refusal = refusal
        self.only_passing = only_passing
        self.names = names
        self._reader = reader
        self._reader_for = reader_for
        self._shared: dict[AssignmentKey, _SharedAssignment] = {}
        self._caught_up = asyncio.Event()
        """Set once a default read has succeeded, which shows that the catalog has caught up with the leader."""
        self._tasks: asyncio.TaskGroup | None = None
        self._reported: set[tuple[str, str]] = set()

    @property
    def ready(self) -> bool:
        return self._caught_up.is_set()

    @property
    def has_leader(self) -> bool:
        """Whether a server responds and knows a leader."""
        return self._reader.contact.known_leader

    async def run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            self._tasks = tasks
            while not self.ready:
                try:
                    await self._reader.read((), Consistency.DEFAULT)
                    self._caught_up.set()
                except RostraError:
                    await asyncio.sleep(RETRY_S)
            await asyncio.get_running_loop().create_future()

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        return {"xds": {"names": str(len(self._shared))}}

    def watch(self, key: AssignmentKey, watcher: Watcher) -> None:
        """Notifies ``watcher`` of the endpoints once they are known, and of each change. Raises ``Busy`` if too many names are in use."""
        shared = self._shared.get(key)
        if shared is None:
            if self._tasks is None or len(self._shared) >= MAX_ASSIGNMENTS:
                raise Busy("too many watched names")
            shared = self._shared[key] = _SharedAssignment()
            metrics.NAMES.set(len(self._shared))
            self._start(key, shared)
        shared.watchers[watcher] = None
        if shared.endpoints is not None:
            watcher.change(key.name, shared.endpoints)

    def unwatch(self, key: AssignmentKey, watcher: Watcher) -> None:
        """Reverses ``watch``. The assignment is removed with its last watcher."""
        shared = self._shared.get(key)
        if shared is None or watcher not in shared.watchers:
            return  # the assignment has failed, and was already removed
        del shared.watchers[watcher]
        if not shared.watchers:
            self._drop(key, shared)
            if shared.task is not None:
                shared.task.cancel()

    def tokens_changed(self) -> None:
        """Called when the agent's tokens have changed. The clients without a token get what the new one may see."""
        self._restart(lambda key: not key.token)

    def set_only_passing(self, only_passing: bool) -> None:
        self.only_passing = only_passing
        self._restart(lambda key: True)

    def _restart(self, is_affected: Callable[[AssignmentKey], bool]) -> None:
        for key, shared in self._shared.items():
            if is_affected(key) and shared.task is not None:
                shared.task.cancel()
                shared.endpoints, shared.seen = None, ()
                self._start(key, shared)

    def _start(self, key: AssignmentKey, shared: _SharedAssignment) -> None:
        assert self._tasks is not None
        shared.task = self._tasks.create_task(self._follow(key, shared), name=f"xds {key.name}")

    def _drop(self, key: AssignmentKey, shared: _SharedAssignment) -> None:
        if self._shared.get(key) is shared:
            del self._shared[key]
            metrics.NAMES.set(len(self._shared))

    async def _follow(self, key: AssignmentKey, shared: _SharedAssignment) -> None:
        try:
            await self._caught_up.wait()
            await self._send_changes(key, shared)
        except Exception as error:  # the streams of this name fail with the error, like those of any method
            self._drop(key, shared)
            for watcher in shared.watchers:
                watcher.fail(error)

    async def _send_changes(self, key: AssignmentKey, shared: _SharedAssignment) -> None:
        service = self.names.find(key.name)
        if service is None:
            shared.endpoints = await self._compute_endpoints(key, "", None)
            return await _notify(shared, key.name, shared.endpoints)
        reader, topic = self._reader_for(key.token), Topic(TopicKind.SERVICE, service.service)
        clock = asyncio.get_running_loop().time
        while True:
            reading = await self._wait(key, shared, reader, topic)
            # A view without a ``history`` (the name of its log) has no snapshot.
            if not reading.views[0].history:
                continue  # the view was dropped since, because the permissions of the token have changed
            shared.seen, started = self._state(key, topic, reading), clock()
            if isinstance(shared.seen, str) and shared.seen:
                await _refuse(shared, key, shared.seen)
                continue
            endpoints = await self._compute_endpoints(key, service.tag, reading)
            # so that computing takes at most a fifth of the time
            pause_s = 4 * (clock() - started)
            if shared.endpoints is None or endpoints.resource != shared.endpoints.resource:
                shared.endpoints = endpoints
                await _notify(shared, key.name, endpoints)
                pause_s += len(shared.watchers) * DELAY_PER_CLIENT_S
            await asyncio.sleep(started + pause_s - clock())

    async def _wait(self, key: AssignmentKey, shared: _SharedAssignment, reader: Reader, topic: Topic) -> Reading:
        """Returns the view when it has changed, or after ``WAIT_S``. While no server responds, it keeps waiting."""
        while True:
            try:
                return await reader.wait(
                    (topic,), Consistency.STALE, lambda reading: self._state(key, topic, reading) != shared.seen, timeout_s=WAIT_S
                )
            except TokenUnchecked:
                shared.endpoints, shared.seen = None, ()  # clients keep what they have, and new ones get nothing
            except Unavailable, Timeout, Busy:
                pass  # clients keep what they have
            except PermissionDenied as error:
                if key.token:
                    raise
                shared.seen = ()  # the agent's token is unknown, which the client cannot fix by reconnecting
                await _refuse(shared, key, str(error))
            await asyncio.sleep(RETRY_S)

    def _state(self, key: AssignmentKey, topic: Topic, reading: Reading) -> ViewState:
        """Returns a value that identifies the contents of a view. For an empty view, it is the reason for a denial, or an empty string. The
        index of an empty view is left out, because a name that does not exist gets a new view from time to time."""
        view = reading.views[0]
        return (view.snapshot_number, view.index) if len(view) else self._refusal(key.token, topic.name)

    async def _compute_endpoints(self, key: AssignmentKey, tag: str, reading: Reading | None) -> Endpoints:
        """Returns the endpoints in ``reading``, or an empty list without one. Those of a large service are computed without blocking the
        event loop."""
        if reading is None:
            return Endpoints("", packed(ENDPOINTS, assign(key.name, (), "", "").resource))
        view = reading.views[0].frozen()
        rendered = view.rendered(passing_instance if self.only_passing else any_instance)
        instances = [instance async for _, instance in in_slices(rendered)]
        if len(instances) > MAX_INLINE_INSTANCES:
            found = await asyncio.to_thread(assign, key.name, instances, tag, key.zone)
        else:
            found = assign(key.name, instances, tag, key.zone)
        self._report(found)
        return Endpoints(str(view.index), packed(ENDPOINTS, found.resource))

    def _report(self, found: Assignment) -> None:
        """Logs each unusable instance once."""
        for instance, reason in found.unusable:
            name = (instance.node, instance.service_id)
            if name not in self._reported and len(self._reported) < MAX_REPORTED:
                self._reported.add(name)
                metrics.UNUSABLE.inc()
                host, port = instance.address
                fields = {"node": instance.node, "service_id": instance.service_id, "address": host, "port": port, "reason": reason}
                log.warning("instance excluded from xDS endpoints", extra=fields)


async def _refuse(shared: _SharedAssignment, key: AssignmentKey, reason: str) -> None:
    """Logs a denial and notifies the watchers, unless they already have it. It is logged because not every gRPC library shows it to its
    application."""
    if shared.endpoints is None or shared.endpoints.refusal != reason:
        shared.endpoints = Endpoints("", None, reason)
        token = "the client's token" if key.token else "the agent's token for DNS"
        log.warning("gRPC clients may not find a service", extra={"target": key.name, "token": token, "reason": reason})
        await _notify(shared, key.name, shared.endpoints)


async def _notify(shared: _SharedAssignment, name: str, endpoints: Endpoints) -> None:
    for number, watcher in enumerate(tuple(shared.watchers), start=1):
        if watcher in shared.watchers:
            watcher.change(name, endpoints)
        if number % NOTIFY_BATCH_SIZE == 0:
            await asyncio.sleep(0)
