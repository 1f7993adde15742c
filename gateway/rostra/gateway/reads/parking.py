"""Holds blocking queries without a task for each. Such a query is *parked*: one task watches the views for all queries that wait for the
same response.

A parked query consists of its connection, a deadline and an entry in a set. It is *due* when the response differs from the one that its
index identifies. All due queries then get the same bytes. They are woken in time slices of a millisecond, so that thousands of them do not
block the event loop. A ``Read`` is a prepared request, its ``ResultSet`` the cached response, and a ``Reading`` the current views of its
topics.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from rostra.common.loop.deadlines import Deadlines
from rostra.common.loop.time_slices import TimeSlice
from rostra.common.model.consistency import Consistency
from rostra.errors import Busy, NoLeader, NoPath, NoServers, RostraError
from rostra.gateway.reads.read import Read
from rostra.gateway.reads.reads import Reads
from rostra.gateway.reads.resultsets import ResultSet
from rostra.gateway.reads.slices import is_quick
from rostra.views.reader import Reading

WATCH_RENEWAL_S: Final = 600.0
"""Interval at which the watch of a response is renewed. Its value does not affect behavior."""
RETRY_S: Final = 0.25
"""Delay before a retry if the views cannot be watched because no snapshot has been received yet."""


type Wake = Callable[[Reading | None, dict[Read, bytes]], None]
"""Wakes a query, exactly once. The first argument is the state of the views that made it due, or None after a timeout. The second has the
responses already sent in the same time slice; the callback may reuse them and add its own."""


class ParkedQuery:
    """One parked query."""

    __slots__ = ("_group", "_wake", "index")

    def __init__(self, group: _WaitGroup, index: int, wake: Wake) -> None:
        self.index = index
        self._group = group
        self._wake = wake

    def wake(self, reading: Reading | None, responses: dict[Read, bytes]) -> None:
        """Unparks the query and calls its callback."""
        self.cancel()
        self._wake(reading, responses)

    def cancel(self) -> None:
        """Unparks the query without waking it, because the client is gone."""
        self._group.remove(self)


class _WaitGroup:
    """All queries that wait for the same response with the same consistency, and the task that watches it."""

    def __init__(self, parking: Parking, read: Read) -> None:
        self._parking = parking
        self._read = read
        self._results: ResultSet = read.results
        self._parked: set[ParkedQuery] = set()
        self._watch: asyncio.Task[None] | None = None

    def add(self, parked: ParkedQuery) -> None:
        self._parked.add(parked)
        if self._watch is None:
            self._watch = self._parking.spawn(self._run())

    def remove(self, parked: ParkedQuery) -> None:
        self._parked.discard(parked)
        self._parking.on_unparked(parked)
        if not self._parked:
            self.close()

    def close(self) -> None:
        """Stops the watch. Called when no query is left."""
        self._parking.forget(self._read)
        watch, self._watch = self._watch, None  # breaks a reference cycle: a cancelled task holds its frames, which hold this object
        if watch is not None and watch is not asyncio.current_task():
            watch.cancel()

    async def _run(self) -> None:
        while self._parked:
            try:
                reading = await self._parking.reads.reader.wait(
                    self._read.topics, self._read.consistency, self._any_due, timeout_s=WATCH_RENEWAL_S
                )
            except Busy, NoLeader, NoServers, NoPath:  # no memory for the view, or an outage; each query reads again, and gets the error
                await self._wake_all(list(self._parked), None)
            except RostraError:
                await asyncio.sleep(RETRY_S)
            else:
                await self._wake_due(reading)

    def _any_due(self, reading: Reading) -> bool:
        # too slow to render here
        if not is_quick(self._read, reading.views):
            return True  # possibly due: ``_wake_due`` renders the response in slices and finds out
        results = self._results.refresh(reading.views)
        return any(results.is_due(parked.index) for parked in self._parked)

    async def _wake_due(self, reading: Reading) -> None:
        await self._parking.reads.slices.refreshed(self._read, reading.views)
        await self._wake_all([parked for parked in self._parked if self._results.is_due(parked.index)], reading)

    async def _wake_all(self, due: list[ParkedQuery], reading: Reading | None) -> None:
        time_slice, responses = TimeSlice(), dict[Read, bytes]()
        for parked in due:
            if time_slice.is_over():
                await time_slice.next()
                responses = {}
            if parked in self._parked:
                parked.wake(reading, responses)


class Parking:
    """The blocking queries of one gateway."""

    def __init__(self, reads: Reads, spawn: Callable[..., asyncio.Task[None]]) -> None:
        self.reads = reads
        self.spawn = spawn
        self._groups: dict[tuple[ResultSet, Consistency], _WaitGroup] = {}
        self._deadlines: Deadlines[ParkedQuery] = Deadlines(lambda parked: parked.wake(None, {}))

    def park(self, read: Read, wake: Wake) -> ParkedQuery:
        """Parks a query until its response is due or it times out. Raises ``Busy`` if too many are parked."""
        self.reads.query_slots.acquire()
        group = self._groups.get((read.results, read.consistency))
        if group is None:
            group = self._groups[read.results, read.consistency] = _WaitGroup(self, read)
        parked = ParkedQuery(group, read.options.index, wake)
        group.add(parked)
        self._deadlines.add(parked, asyncio.get_running_loop().time() + self.reads.wait_s(read))
        return parked

    def on_unparked(self, parked: ParkedQuery) -> None:
        """Removes the deadline of an unparked query, and frees its slot."""
        self._deadlines.discard(parked)
        self.reads.query_slots.release()

    def forget(self, read: Read) -> None:
        """Removes the group for a response that no query waits for any more."""
        self._groups.pop((read.results, read.consistency), None)
