"""Writes and reads at every server all the time, how long each server was without them, and whether all of them fit together."""

import time
from collections.abc import Sequence
from contextlib import ExitStack
from itertools import pairwise
from types import TracebackType

from tests.process.consensus.committed import Log, log_of
from tests.process.harness.machines import Machine, Site
from tests.support.waiting import eventually

from ..consensus.load import Load, Record, Seen, check_reads, log_indexes

LIMIT_S = 12.0
"""Longer than a server holds a request, so that each one is answered."""
PAUSE_S = 0.1


class Traffic:
    """One writer and one reader for each server, from entering to leaving."""

    def __init__(self, servers: Site) -> None:
        self._servers = servers
        self._stack = ExitStack()
        self._loads = {
            server.name: Load([server], number, writers=0, readers=1, pause_s=PAUSE_S, limit_s=LIMIT_S, name=f"{server.name}-")
            for number, server in enumerate(servers.machines)
        }

    def __enter__(self) -> Traffic:
        for load in self._loads.values():
            self._stack.enter_context(load)
        self.wait_for_answers()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self._stack.__exit__(kind, error, trace)

    def wait_for_answers(self, within_s: float = 30.0) -> float:
        """Until every server has answered a write and a read that began after this call. Returns how long that took."""
        since = time.monotonic()

        def is_answered() -> bool:
            return all(
                any(call.start > since for call in calls[-5:])
                for load in self._loads.values()
                for calls in (load.record.counted, load.record.reads)
            )

        eventually(is_answered, within_s, "every server answers writes and reads")
        return time.monotonic() - since

    def gaps(self, since: float) -> dict[str, tuple[float, float]]:
        """By server, the longest times without a write and without a read that was answered."""
        now = time.monotonic()
        return {name: (_gap(load.record.counted, since, now), _gap(load.record.reads, since, now)) for name, load in self._loads.items()}

    @property
    def failed(self) -> int:
        """Writes that were refused, or whose outcome is unknown."""
        return sum(len(load.record.failed) for load in self._loads.values())

    def check(self) -> int:
        """Everything acknowledged is in the log once and at the same index on every server, and no read was stale. Returns the number of
        calls. Call it after the end."""
        logs = [_whole_log(server) for server in self._servers.machines]
        end = min(log.entries[-1].index for log in logs)
        first, *others = ([entry for entry in log.entries if entry.index <= end] for log in logs)
        assert all(other == first for other in others), "the servers have different logs"
        index_of = log_indexes(logs[0])
        records = [load.record for load in self._loads.values()]
        whole = Record(
            reads=[seen for record in records for seen in record.reads], counted=[seen for record in records for seen in record.counted]
        )
        assert [name for record in records for name in record.acknowledged if name not in index_of] == []
        check_reads(whole, index_of)
        return len(whole.reads) + len(whole.counted)


def _gap(calls: Sequence[Seen], since: float, until: float) -> float:
    ends = [since, *(call.end for call in calls if call.end > since), until]
    return max(after - before for before, after in pairwise(ends))


def _whole_log(server: Machine) -> Log:
    """The log up to a write that was made when all was over."""
    eventually(lambda: server.api.put("/v1/catalog/register", {"Node": "last", "Address": "127.0.0.1"}).status_code == 200, 20)
    return log_of(server)
