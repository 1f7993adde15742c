"""A new server waits for the other servers, and then for its own record. Neither is a fault, so neither may cause a warning."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rostra.agent.admission.outcomes import PATIENCE_S
from rostra.agent.context import ProcessContext
from rostra.agent.housekeeping import next_round
from rostra.agent.upstream.elections import OWN, Elections, Outcome
from rostra.agent.vitals import Measure
from rostra.common.admission.folder import AdmissionFolder
from rostra.common.model.lag import Lag
from rostra.common.model.servers import is_server, server_address
from rostra.common.part import Part
from rostra.errors import RostraError

if TYPE_CHECKING:
    from rostra.views.hub import Hub

LOOK_S: Final = 0.1
NEED_LEADER: Final = ("stale_views", "unsynced", "unreachable")
"""The kinds of trouble that every server without a cluster would have."""


class BootstrapWait(Part):
    """Asks this server's consensus whether its bootstrap still lacks servers, until it has a cluster."""

    name = "bootstrap wait"

    def __init__(self, process: ProcessContext) -> None:
        self._process = process
        self._elections = Elections(process)
        self._last_seen_at = -math.inf

    def excusing(self, measures: Mapping[str, Measure]) -> dict[str, Measure]:
        """Returns the measures, of which those that need a leader count from the end of the wait."""
        return {kind: self._excused(measure) if kind in NEED_LEADER else measure for kind, measure in measures.items()}

    async def run(self) -> None:
        while True:
            outcome = await self._ask()
            if not isinstance(outcome, RostraError):
                if outcome.cluster_id:
                    break
                if outcome.election.found_servers < outcome.election.expected_servers:
                    self._last_seen_at = asyncio.get_running_loop().time()
            await next_round()
        await asyncio.Event().wait()  # a part that returns stops the process

    async def _ask(self) -> Outcome:
        process = self._process
        if process.wiring.is_here("consensus"):
            return await self._elections.ask(OWN)
        try:
            members, _ = await process.gossip().list_members(name=process.identity.name)
        except RostraError as error:
            return error
        own = next((each for each in members if each.name == process.identity.name), None)
        if own is None or not is_server(own.tags, process.identity.datacenter):
            return RostraError("gossip does not list this server")
        return await self._elections.ask(server_address(own))

    def _excused(self, measure: Measure) -> Measure:
        def excused() -> Lag | Mapping[str, Lag] | None:
            found = measure()
            return Lag(max(found.since, self._last_seen_at), found.details) if isinstance(found, Lag) else found

        return excused


async def wait_until_writable(process: ProcessContext, hub: Hub) -> None:
    """Returns when a server's first sync can succeed. Consensus and ``rostra.agent.vitals`` report a leader that stays missing."""
    settings = process.settings
    papers = AdmissionFolder(settings.server.data_dir).read_papers() if settings.admission.is_on else None
    is_unrecorded = papers is not None and not papers.epoch
    while (is_unrecorded or settings.server.voters_expected > 1) and not hub.contact.known_leader:  # noqa: ASYNC110
        await asyncio.sleep(LOOK_S)
    if papers is not None and is_unrecorded:
        with suppress(TimeoutError):  # the sync then logs the refusal
            await asyncio.wait_for(_wait_for_token(hub, papers.token), PATIENCE_S)


async def _wait_for_token(hub: Hub, secret: str) -> None:
    while True:
        with suppress(RostraError):
            await hub.callers.rights(secret)
            return
        await asyncio.sleep(LOOK_S)
