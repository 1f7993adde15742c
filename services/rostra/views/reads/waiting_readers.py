"""Holds blocking reads until a view (this process's copy of a part of the catalog) changes.

Each reader wakes once, when its own response has changed; nothing polls. The readers of the same topics form a group, which listens to the
views and reads them once for all of its readers. When a view changes, its listener only adds the group to a queue. A little later the
readers' ``changed`` functions are called in time slices, so that thousands of them do not block the event loop. Several changes in one turn
of the loop cause one check. A ``Reading`` holds the current views of a reader's topics.
"""

import asyncio
import math
from collections import OrderedDict, deque
from collections.abc import Callable, Sequence
from typing import Final

from msgspec import Struct, field

from rostra.common.loop.time_slices import TimeSlice, TurnLimit
from rostra.common.model.topics import Topic
from rostra.errors import NotReady, RostraError
from rostra.views import metrics
from rostra.views.reader import Reading
from rostra.views.subscriptions.subscription import TopicSubscription

_DEPTH: Final = metrics.QUEUE_DEPTH.labels("waits")
MAX_WAKES_PER_TURN: Final = 16
"""Maximum number of readers that are woken in one turn of the loop. Each then needs far more time for its response than its check did."""
SLOW_BARRIER_S: Final = 0.05
THROTTLE_PERIOD_S: Final = 1.0
"""Once a read barrier has been pending for ``SLOW_BARRIER_S``, the limit ``MAX_WAKES_PER_TURN`` applies to this period instead of to one
turn. The barrier's response may be queued behind thousands of changes, and arrives much sooner if their readers are served afterwards."""

type Topics = tuple[Topic, ...]
type FindViews = Callable[[Topics], tuple[Reading | None, Sequence[TopicSubscription]]]
"""Returns the reading of some topics (None while one of them has no snapshot), and the subscriptions whose changes can change it."""


class _Waiter(Struct, eq=False):
    """One reader. ``future`` gets the reading for which ``changed`` returned True, or None if the time is up."""

    changed: Callable[[Reading], bool]
    future: asyncio.Future[Reading | None]


class _Group(Struct, eq=False):
    """The readers of the same topics. ``remove_listeners`` remove the listeners on ``sources``. ``changed_again`` is set if a view has
    changed since the current check started."""

    topics: Topics
    waiters: dict[_Waiter, None] = field(default_factory=dict)
    sources: Sequence[TopicSubscription] = ()
    remove_listeners: Sequence[Callable[[], None]] = ()
    changed_again: bool = False


class WaitingReaders:
    """All waiting readers of a hub. ``barrier_sent_at`` returns the time at which the barrier in flight was sent; None if there is none.
    ``not_ready_error`` returns the error for a reader whose views have not arrived."""

    def __init__(self, find_views: FindViews, barrier_sent_at: Callable[[], float | None], not_ready_error: Callable[[], NotReady]) -> None:
        self._not_ready_error = not_ready_error
        self._barrier_sent_at = barrier_sent_at
        self._wakes = TurnLimit(MAX_WAKES_PER_TURN)
        self._woken_at = deque([-math.inf] * MAX_WAKES_PER_TURN, maxlen=MAX_WAKES_PER_TURN)
        """The times of the last ``MAX_WAKES_PER_TURN`` wake-ups, oldest first."""
        self._find_views = find_views
        self._groups: dict[Topics, _Group] = {}
        self._due: OrderedDict[_Group, deque[_Waiter]] = OrderedDict()
        """The queue of groups to check, each with its readers that are not checked yet."""
        self._count = 0

    async def wait(self, topics: Topics, changed: Callable[[Reading], bool], timeout_s: float) -> Reading:
        """Returns the reading as soon as ``changed`` returns True for it, or the current one when the time is up. Raises ``NotReady`` if
        there is still no reading then. An exception in ``changed`` is raised here."""
        reading, _ = self._find_views(topics)
        if reading is not None and changed(reading):
            return reading
        loop = asyncio.get_running_loop()
        waiter = _Waiter(changed, loop.create_future())
        group = self._join(topics, waiter)
        timer = loop.call_later(timeout_s, _expire, waiter)
        try:
            reading = await waiter.future
        finally:
            timer.cancel()
            self._leave(group, waiter)
        reading = reading or self._find_views(topics)[0]
        if reading is None:
            raise self._not_ready_error()
        return reading

    def fail_all(self, error: RostraError) -> None:
        """Makes every waiting reader fail with this error."""
        for group in self._groups.values():
            for waiter in group.waiters:
                if not waiter.future.done():
                    waiter.future.set_exception(error)

    def _join(self, topics: Topics, waiter: _Waiter) -> _Group:
        group = self._groups.get(topics)
        if group is None:
            group = _Group(topics)
            self._update(group)
            self._groups[topics] = group
        group.waiters[waiter] = None
        self._count += 1
        _DEPTH.set(self._count)
        return group

    def _leave(self, group: _Group, waiter: _Waiter) -> None:
        del group.waiters[waiter]
        self._count -= 1
        _DEPTH.set(self._count)
        if not group.waiters:
            del self._groups[group.topics]
            self._due.pop(group, None)
            self._listen(group, ())

    def _update(self, group: _Group) -> Reading | None:
        reading, sources = self._find_views(group.topics)
        if sources != group.sources:
            self._listen(group, sources)
        return reading

    def _listen(self, group: _Group, sources: Sequence[TopicSubscription]) -> None:
        """Replaces the subscriptions that the group listens to, and pins them so that they are not released."""
        for source in sources:
            source.pins += 1
        remove_listeners = [source.view.listen(lambda: self._on_view_changed(group)) for source in sources]
        for source in group.sources:
            source.pins -= 1
        for stop in group.remove_listeners:
            stop()
        group.sources, group.remove_listeners = sources, remove_listeners

    def _on_view_changed(self, group: _Group) -> None:
        if group in self._due:
            group.changed_again = True
            return
        if not self._due:
            asyncio.get_running_loop().call_soon(self._check)
        self._due[group] = deque(group.waiters)

    def _check(self) -> None:
        """Checks the readers of the queued groups for one time slice, and schedules itself again if any remain."""
        loop, time_slice = asyncio.get_running_loop(), TimeSlice()
        now, barrier_sent_at = loop.time(), self._barrier_sent_at()
        if barrier_sent_at is not None and barrier_sent_at + SLOW_BARRIER_S <= now < self._woken_at[0] + THROTTLE_PERIOD_S:
            loop.call_later(SLOW_BARRIER_S / 10, self._check)
            return
        while self._due and self._wakes.left:
            group, waiters = next(iter(self._due.items()))
            try:
                reading = self._update(group)
            except RostraError as error:  # the hub has no room for a topic that has newly appeared in the list of nodes or services
                while waiters:
                    _fail(waiters.popleft(), error)
                reading = None
            if reading is None:
                waiters.clear()
            while reading is not None and waiters:
                waiter = waiters.popleft()
                _check_one(waiter, reading)
                if waiter.future.done():
                    self._wakes.count()
                    self._woken_at.append(now)
                if not self._wakes.left or time_slice.is_over():
                    break
            if not waiters:
                del self._due[group]
                if group.changed_again:
                    group.changed_again = False
                    self._due[group] = deque(group.waiters)
            if time_slice.is_over():
                break
        if self._due:
            loop.call_soon(self._check)


def _check_one(waiter: _Waiter, reading: Reading) -> None:
    if waiter.future.done():
        return
    try:
        if waiter.changed(reading):
            waiter.future.set_result(reading)
    except Exception as error:  # the reader's own function failed, so the reader gets the error
        waiter.future.set_exception(error)


def _expire(waiter: _Waiter) -> None:
    if not waiter.future.done():
        waiter.future.set_result(None)


def _fail(waiter: _Waiter, error: RostraError) -> None:
    if not waiter.future.done():
        waiter.future.set_exception(error)
