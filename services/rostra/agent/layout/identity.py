"""Keeps a process without gossip tied to its node: stores what gossip says, and follows later changes. ``identity_rules`` decides."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec
from msgspec.structs import replace

from rostra.agent.config import Loaded
from rostra.agent.housekeeping import next_round
from rostra.agent.layout import identity_rules as rules
from rostra.agent.layout.identity_rules import Change, Log, NodeFacts
from rostra.agent.layout.identity_search import AGAIN_S, ANSWER_S, IdentitySearch, described
from rostra.agent.node.own import OwnProcess
from rostra.agent.tokens import AgentTokens
from rostra.agent.wiring import Wiring
from rostra.common.disk_threads import on_disk
from rostra.common.durable import replace_file
from rostra.common.model.identity import Identity
from rostra.common.model.servers import cluster_tag
from rostra.common.model.troubles import OWN_DIRECTORY
from rostra.common.part import Part
from rostra.common.telemetry import troubles
from rostra.errors import RostraError

if TYPE_CHECKING:
    from rostra.agent.upstream.members import ServersByGossip
    from rostra.consensus.service.engine import Engine

log = logging.getLogger("rostra.agent")


class NodeIdentity(Part):
    """Finds the facts before the roles are built, and then runs as a part that keeps their file up to date."""

    name = "identity"
    _facts: NodeFacts

    def __init__(self, loaded: Loaded, wiring: Wiring, folder: Path | None) -> None:
        self.has_changed = False
        """Gossip has contradicted the facts that the roles were built with, so the process must start again."""
        self.is_provisional = False
        """The identity comes from the settings alone, so the other roles of the node do not share it."""
        self._wiring = wiring
        self._file = None if folder is None else folder / f"{loaded.settings.roles.run[0]}.identity"
        self._search = IdentitySearch(loaded, wiring, self._file)
        self._stored: NodeFacts | None = None
        self._is_confirmed = False
        self._checked_failures = -1
        """The link's count of failures when gossip's facts were last final. A new gossip breaks the link."""

    async def find(self, configured: Callable[[], Identity]) -> NodeFacts:
        """As ``IdentitySearch.find``."""
        found = await self._search.find(configured)
        self._facts = found.facts
        self._is_confirmed = found.is_confirmed
        self.is_provisional = found.is_provisional
        return found.facts

    def follow(self, own: OwnProcess, tokens: AgentTokens | None, servers: ServersByGossip | None, engine: Engine | None) -> None:
        """Sets the sources of the facts to store, once they are built. Raises ``RostraError`` if the log is of another cluster."""
        self._own = own
        self._sources = tokens, servers, engine
        if servers is not None and self._facts.servers:
            servers.recall(self._facts.servers)
        self._check_log()

    def cluster(self) -> str:
        return self._facts.cluster

    async def run(self) -> None:
        """Returns, which stops the process, if the facts have changed."""
        while True:
            with contextlib.suppress(RostraError):
                if self._checked_failures != self._own.link_failures and await self._compare_with_gossip() is Change.RESTART:
                    log.warning("gossip is back, and describes the node differently: this process starts again")
                    self.has_changed = True
                    return
            if self._is_confirmed:
                self._check_log()
                await self._store()
            await (next_round() if self._is_confirmed else asyncio.sleep(AGAIN_S))

    async def stop(self) -> None:
        if self._own.is_leaving and self._facts.cluster:
            self._facts = replace(self._facts, cluster="")
            await self._store()

    async def _compare_with_gossip(self) -> Change:
        setup, known, failures = self._search.setup, self._facts, self._own.link_failures
        if self._is_confirmed:
            status = await self._search.gossip.get_status(ANSWER_S, without_pools=True)
            told = replace(known, identity=status.identity, cluster=status.pinned_cluster or known.cluster)
            is_final = not rules.may_pin_later(setup, known, status.pinned_cluster)
        else:
            told, _ = await self._search.ask()
            is_final = False
        change = rules.while_running(setup, known, told, is_confirmed=self._is_confirmed)
        if change is Change.ACCEPT:
            self._facts = replace(known, cluster=told.cluster)
            self._is_confirmed = True
            if is_final:
                self._checked_failures = failures
        return change

    def _check_log(self) -> None:
        if (engine := self._sources[2]) is None:
            return
        held = cluster_tag(engine.view.cluster_id)
        match rules.judge_log(held, self._facts.cluster):
            case Log.FOREIGN:
                raise RostraError(f"the Raft log belongs to cluster {held}, but gossip is {described(self._facts)}. {OWN_DIRECTORY}")
            case Log.LOST:
                troubles.report("log_lost", f"The cluster is {self._facts.cluster}.")
            case Log.FITS:
                troubles.clear("log_lost")

    async def _store(self) -> None:
        tokens, servers, engine = self._sources
        facts = replace(
            self._facts,
            token_slots=() if tokens is None else tuple(sorted(tokens.set_by_api)),
            # The role local gets no servers: only gossip can tell it that its folder is a copy of that of a living node.
            servers=() if servers is None or self._wiring.is_here("local") else servers.living(),
            has_log=engine is not None and bool(engine.view.cluster_id),
        )
        if self._file is not None and facts != self._stored:
            with contextlib.suppress(OSError):  # a full disk must not end the process
                await on_disk(replace_file, self._file, msgspec.json.encode(facts))
                self._stored = facts
