"""Suppresses warnings while a new server waits for its cluster to form, for at most ``FIRST_START_S``.

A new server first waits for the other servers, and then for the cluster to store its record. Until then it has no leader and cannot sync.
That is normal, and should not be reported as a *trouble* (a persistent problem that ``rostra status`` shows). A trouble arises from a
*lag*, something that has been overdue for ``LAG_PATIENCE_S``, and a *measure* is a function that returns the current lag.
"""

import asyncio
import math
from collections.abc import Coroutine, Mapping
from contextlib import suppress
from typing import Final

from rostra.agent.admission.outcomes import FAILURE_GRACE_S
from rostra.agent.context import ProcessContext
from rostra.agent.housekeeping import next_round
from rostra.agent.upstream.elections import OWN_CONSENSUS, Elections, Outcome
from rostra.agent.vitals import LAG_THRESHOLD_S as LAG_PATIENCE_S
from rostra.agent.vitals import Measure
from rostra.common.admission.directory import AdmissionDirectory
from rostra.common.files.disk_threads import on_disk
from rostra.common.model.lag import Lag
from rostra.common.model.servers import FIRST_START_S, is_server, server_address
from rostra.common.part import Part
from rostra.errors import RostraError
from rostra.gossip.storage import PoolStorage
lazy from rostra.views.hub import Hub

POLL_INTERVAL_S: Final = 0.1
TROUBLES_WITHOUT_LEADER: Final = ("stale_views", "unsynced", "unreachable")
"""The kinds of trouble that every server without a cluster would have."""


class BootstrapWait(Part):
    """Polls this server's consensus to learn whether the bootstrap is still waiting for more servers."""

    name = "bootstrap wait"

    def __init__(self, process: ProcessContext) -> None:
        self._process = process
        self._elections = Elections(process)
        self._last_seen_at = -math.inf
        """When consensus last reported that servers are missing."""

    def with_grace_period(self, measures: Mapping[str, Measure]) -> dict[str, Measure]:
        """Returns ``measures``, wrapped so that delays that depend on a leader count only from the end of the bootstrap wait."""
        return {kind: self._delayed(measure) if kind in TROUBLES_WITHOUT_LEADER else measure for kind, measure in measures.items()}

    async def run(self) -> None:
        await self.follow()
        await asyncio.Event().wait()  # a part that returns stops the process

    async def follow(self) -> None:
        """Waits while the bootstrap lacks servers. Returns when the server has a cluster, when consensus has not reported missing servers
        for ``LAG_PATIENCE_S``, or after ``FIRST_START_S``."""
        if await on_disk(_was_in_cluster, self._process):
            return
        clock = asyncio.get_running_loop().time
        started_at = clock()
        while clock() < min(started_at + FIRST_START_S, max(started_at, self._last_seen_at) + LAG_PATIENCE_S):
            outcome = await self._query_consensus()
            if not isinstance(outcome, RostraError):
                if outcome.cluster_id:
                    return
                if outcome.election.found_servers < outcome.election.expected_servers:
                    self._last_seen_at = clock()
            await next_round()

    async def _query_consensus(self) -> Outcome:
        process = self._process
        if process.wiring.is_here("consensus"):
            return await self._elections.query(OWN_CONSENSUS)
        try:
            members, _ = await process.gossip().list_members(name=process.identity.name)
        except RostraError as error:
            return error
        own = next((each for each in members if each.name == process.identity.name), None)
        if own is None or not is_server(own.tags, process.identity.datacenter):
            return RostraError("this server is not in the gossip member list")
        return await self._elections.query(server_address(own))

    def _delayed(self, measure: Measure) -> Measure:
        def delayed() -> Lag | Mapping[str, Lag] | None:
            found = measure()
            if not isinstance(found, Lag) or asyncio.get_running_loop().time() - self._last_seen_at >= LAG_PATIENCE_S:
                return found
            return Lag(max(found.since, self._last_seen_at), found.details)

        return delayed


def _was_in_cluster(process: ProcessContext) -> bool:
    """Whether gossip remembers a cluster. It does so even if the Raft log is lost."""
    return process.path is not None and bool(PoolStorage(process.path / "gossip", "lan").load_peers().cluster)


async def wait_until_writable(process: ProcessContext, hub: Hub) -> None:
    """Returns when a server's first sync can succeed, or when its failure deserves a warning."""
    settings = process.settings
    credentials = await on_disk(AdmissionDirectory(settings.server.data_dir).read_credentials) if settings.admission.is_on else None
    # Epoch 0: this server of a secure cluster has not yet received the cluster secrets from the log, so it is new.
    if credentials is not None and not credentials.epoch:
        await _wait_for_leader(hub, asyncio.sleep(FIRST_START_S))
        with suppress(TimeoutError):  # the sync then logs the refusal
            await asyncio.wait_for(_wait_for_token(hub, credentials.token), FAILURE_GRACE_S)
    elif settings.server.voters_expected > 1:
        await _wait_for_leader(hub, BootstrapWait(process).follow())


async def _wait_for_leader(hub: Hub, limit: Coroutine[None, None, None]) -> None:
    """Waits until the hub knows a leader, or until the coroutine ``limit`` returns."""
    async with asyncio.TaskGroup() as tasks:
        limiting = tasks.create_task(limit, name="first start")
        while not (hub.contact.known_leader or limiting.done()):  # noqa: ASYNC110
            await asyncio.sleep(POLL_INTERVAL_S)
        limiting.cancel()


async def _wait_for_token(hub: Hub, secret: str) -> None:
    while True:
        with suppress(RostraError):
            await hub.callers.permissions(secret)
            return
        await asyncio.sleep(POLL_INTERVAL_S)
