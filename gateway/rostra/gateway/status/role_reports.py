"""Queries the servers for their roles in the background, so that a hanging server does not delay the cluster page."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final, NamedTuple

from rostra.common.model.processes import RoleProcess
from rostra.common.rpc.caller import TOKEN
from rostra.errors import PermissionDenied, RostraError
from rostra.gateway.status.roles import NoReport, Report

FIRST_WAIT_S: Final = 0.1
"""How long a request waits for a server that was not queried recently."""
REFRESH_S: Final = 1.0
TIMEOUT_S: Final = 3.0
MAX_AGE_S: Final = 8.0
"""Longer than the interval of an open page plus ``TIMEOUT_S``, so that such a page always has a result."""
MAX_QUERIES: Final = 256


class _Key(NamedTuple):
    token: str
    """Results are not shared between tokens, because a gateway without the ``acl`` block leaves authorization to the servers."""
    node: str
    address: str


class RoleReports:
    """A short-lived cache of the roles that each server reports. Queries start only on request, so there is no traffic while no page is
    open. ``fetch`` takes a server's name and address."""

    def __init__(self, fetch: Callable[[str, str], Awaitable[Sequence[RoleProcess]]]) -> None:
        self._fetch = fetch
        self._results: dict[_Key, tuple[float, Report]] = {}
        self._queries: dict[_Key, asyncio.Task[None]] = {}

    async def latest(self, addresses: Mapping[str, str], *, refresh_s: float = 0.0) -> dict[str, Report]:
        """Returns the latest result for each server, by name. Beyond ``MAX_QUERIES`` running queries, servers remain pending.
        With ``refresh_s``, it waits that long for all running queries."""
        now = asyncio.get_running_loop().time()
        self._results = {key: (at, report) for key, (at, report) in self._results.items() if now - at < MAX_AGE_S}
        keys = [_Key(TOKEN.get(), node, address) for node, address in addresses.items()]
        first = []
        for key in keys:
            is_recent = key in self._results and now - self._results[key][0] < REFRESH_S
            if is_recent or key in self._queries or len(self._queries) >= MAX_QUERIES:
                continue
            self._queries[key] = asyncio.create_task(self._query(key), name=f"roles of {key.node}")
            if key not in self._results:
                first.append(self._queries[key])
        if refresh_s and (running := [self._queries[key] for key in keys if key in self._queries]):
            await asyncio.wait(running, timeout=refresh_s)
        elif first:
            await asyncio.wait(first, timeout=FIRST_WAIT_S)
        return {key.node: self._results[key][1] if key in self._results else NoReport.PENDING for key in keys}

    async def _query(self, key: _Key) -> None:
        report: Report
        try:
            async with asyncio.timeout(TIMEOUT_S):
                report = await self._fetch(key.node, key.address)
        except PermissionDenied:
            report = NoReport.DENIED
        except RostraError, TimeoutError:
            report = NoReport.UNREACHABLE
        finally:
            del self._queries[key]
        self._results[key] = asyncio.get_running_loop().time(), report
