"""Filters and encodes the instances of a service for gRPC responses.

The source is a *view*, this process's copy of the service. The view caches each encoded instance (a *fragment*). A list only refers to
these fragments, and equal requests share one list until the view changes.

In *report mode*, access control logs missing permissions instead of enforcing them. A *visible set* is a name for what a token may read.
"""

import asyncio
import hashlib
from bisect import bisect_right
from collections import deque
from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import Final, cast
from weakref import WeakValueDictionary

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.access.caller import Caller, ReportingCaller
from rostra.common.access.levels import Level, Resource
from rostra.common.filters import Predicate, Schema, compile_filter
from rostra.common.loop.time_slices import in_slices, start_request
from rostra.common.model.catalog import ServiceInstance
from rostra.common.model.check_credentials import masked
from rostra.common.model.conditions import Conditions
from rostra.common.model.proto import instance_to_proto
from rostra.common.model.topics import Entry, Topic, TopicKind
from rostra.common.rpc.pages import Page
from rostra.errors import BadRequest
from rostra.v1 import catalog_pb2
from rostra.v1.common_pb2 import ReadMeta
from rostra.views.view import View

IN_PARTS_ADVICE: Final = 'set "in_parts", and join the messages until "more" is unset'
RECENT_LISTS: Final = 4
"""How many lists a view keeps for repeated reads while no call uses them."""
SHORT_REQUEST_BYTES: Final = 512
"""The list of a longer request is not kept, because its selection would stay in memory too."""
MAX_REPORTED_TOKENS: Final = 64
"""How many tokens a view remembers as checked in report mode. Others are checked again."""
STEP_FRAGMENTS: Final = 128
"""How many fragments are added to a page at a time."""

type InstancesRequest = catalog_pb2.ListServiceInstancesRequest | catalog_pb2.WatchServiceInstancesRequest

_KEY: Final = attrgetter("key")


def service_topic(request: InstancesRequest) -> Topic:
    """Returns the topic that the request reads. Raises ``BadRequest``."""
    if not request.service:
        raise BadRequest("Missing service name", field="service")
    return Topic(TopicKind.SERVICE, request.service.lower())


class ServiceState(Struct, frozen=True):
    """A service as one call has read it. Pass it to ``select`` before the next await, because the view may change."""

    view: View
    meta: ReadMeta
    caller: Caller
    visible_set: str = ""
    """Names the part of the view that the caller may read. Empty if the view contains nothing else."""


class Selection(Struct, frozen=True):
    """The fields of a request that determine its list."""

    conditions: Conditions
    match: Predicate | None
    without_outputs: bool
    is_short: bool
    """Whether the request is small enough for its list to be kept for later reads."""

    @classmethod
    def of(cls, request: InstancesRequest, schema: Schema) -> Selection:
        """Returns the selection of a request. Raises ``BadRequest`` for an invalid filter."""
        return cls(
            Conditions.of(request.tags, request.node_meta.items(), passing_only=request.passing_only),
            compile_filter(request.options.filter, schema) if request.options.filter else None,
            request.without_check_outputs,
            request.ByteSize() <= SHORT_REQUEST_BYTES,
        )


class Fragment(Struct, frozen=True, gc=False):
    """One encoded instance."""

    key: tuple[str, str]
    """Node name and service ID in lower case: the order of gRPC lists, which differs from that of the view."""
    data: bytes
    """An item of the field ``instances``, which has the same number in both responses."""
    content: bytes
    """The bytes to compare between two states of the instance. They differ if a watcher must be notified."""


class InstanceList:
    """The instances that one selection yields from one state of a view. Await ``complete`` before any other use."""

    def __init__(self, state: ServiceState, selection: Selection) -> None:
        self.contents: Sequence[bytes] = ()
        """Equal for two lists if a watcher needs no message between them."""
        self._fragments: list[Fragment] = []
        self._parts: dict[bool, Sequence[Sequence[bytes]]] = {}
        self._steps: Iterator[None] | None = self._select(state.view.frozen(), selection, state.caller if state.visible_set else None)
        self._working = asyncio.Lock()

    async def complete(self) -> None:
        """Selects and encodes in time slices. If the caller is cancelled, the next one continues its work."""
        if self._steps is None:
            return
        async with self._working:
            await self._run_steps()

    async def _run_steps(self) -> None:
        if self._steps is not None:
            time_slice = await start_request()
            for _ in self._steps:
                if time_slice.is_over():
                    await time_slice.next()
            assert self._steps is None, "the selection failed in another call"

    def _select(self, view: View, selection: Selection, caller: Caller | None) -> Iterator[None]:
        """Selects the instances, and yields after each one. Permissions are checked first, or a filter could reveal the content of hidden
        instances."""
        admits, match = selection.conditions.admits, selection.match
        render = _without_outputs if selection.without_outputs else _with_outputs
        for entry, shared in view.rendered(render):
            instance, fragment = cast("ServiceInstance", entry.value), shared
            if caller is not None and (shown := masked(instance)) is not instance and not caller.sees_credentials(instance.node.name):
                instance, fragment = shown, render(replace(entry, value=shown))
            if (caller is None or _may_read(caller, instance)) and admits(instance) and (match is None or match(instance)):
                self._fragments.append(fragment)
            yield
        self._fragments.sort(key=_KEY)  # they are already in order, or in a few runs
        yield
        self.contents = [fragment.content for fragment in self._fragments]
        self._steps = None

    def page(self, page: Page, after: tuple[str, ...]) -> Sequence[bytes]:
        """Returns the instances after that key which fit into the page."""
        return self._fill(page, bisect_right(self._fragments, after, key=_KEY))

    def parts(self, *, in_parts: bool) -> Sequence[Sequence[bytes]]:
        """Returns the instances for each message of a watch. Raises ``Unsupported`` if a message would be too large."""
        if in_parts not in self._parts:
            parts: list[Sequence[bytes]] = []
            start = 0
            while not parts or start < len(self._fragments):
                parts.append(self._fill(_Part(paged=in_parts, advice=IN_PARTS_ADVICE), start))
                start += len(parts[-1])
            self._parts[in_parts] = parts
        return self._parts[in_parts]

    def _fill(self, page: Page, start: int) -> Sequence[bytes]:
        taken: list[bytes] = []
        while not page.next and (step := self._fragments[start : start + STEP_FRAGMENTS]):
            data = [fragment.data for fragment in step]
            taken += page.take(data, sum(map(len, data)), step, _KEY)
            start += len(step)
        return taken


class _Part(Page):
    """A page without a cursor."""

    def _cursor(self, key: object) -> str:
        return "more"


class _Lists:
    """The lists of one state of a view."""

    def __init__(self) -> None:
        self.in_use: WeakValueDictionary[tuple[Selection, str], InstanceList] = WeakValueDictionary()
        self.recent: deque[InstanceList] = deque(maxlen=RECENT_LISTS)
        self.reported: set[tuple[str, str]] = set()
        """The accessor ID and the visible set of each token that report mode has checked."""


async def select(state: ServiceState, selection: Selection) -> InstanceList:
    """Returns the list for the state that the view has at the time of the call."""
    # ``memo`` creates the ``_Lists`` once, and caches it until the view changes.
    lists, key = state.view.memo(_Lists, _Lists), (selection, state.visible_set)
    found = lists.in_use.get(key)
    if found is None:
        found = lists.in_use[key] = InstanceList(state, selection)
        if selection.is_short:
            lists.recent.append(found)
    if isinstance(state.caller, ReportingCaller):
        await _report(state.caller, state.view.entries(), lists.reported)
    await found.complete()
    return found


async def _report(caller: ReportingCaller, entries: Sequence[Entry], reported: set[tuple[str, str]]) -> None:
    """Logs the missing permissions of a token. In report mode, all tokens share one list, so selecting it checks none of them."""
    token = (caller.accessor_id, caller.permissions.visible_set(Resource.NODE, Resource.SERVICE))
    if token in reported:
        return
    async for entry in in_slices(entries, await start_request()):
        _may_read(caller, cast("ServiceInstance", entry.value))
    if len(reported) >= MAX_REPORTED_TOKENS:
        reported.clear()
    reported.add(token)


def _may_read(caller: Caller, instance: ServiceInstance) -> bool:
    return caller.allows(Resource.SERVICE, Level.READ, instance.service.name) and caller.allows(
        Resource.NODE, Level.READ, instance.node.name
    )


def _with_outputs(entry: Entry) -> Fragment:
    key, message = _converted(entry)
    data = message.SerializeToString(deterministic=True)
    return Fragment(key, data, data)


def _without_outputs(entry: Entry) -> Fragment:
    """Encodes an instance without check outputs. A new output also raises the index of its check, so ``content`` covers neither the output
    nor that index. ``content`` is a digest, to save a copy."""
    key, message = _converted(entry)
    checks = message.instances[0].checks
    for check in checks:
        check.ClearField("output")
    data = message.SerializeToString()
    for check in checks:
        check.ClearField("modify_index")
    return Fragment(key, data, hashlib.sha256(message.SerializeToString(deterministic=True)).digest())


def _converted(entry: Entry) -> tuple[tuple[str, str], catalog_pb2.ListServiceInstancesResponse]:
    instance = cast("ServiceInstance", entry.value)
    key = (instance.node.name.lower(), instance.service.id.lower())
    return key, catalog_pb2.ListServiceInstancesResponse(instances=[instance_to_proto(instance)])
