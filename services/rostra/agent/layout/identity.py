"""Keeps a process without gossip tied to its node: stores what gossip says, and follows later changes. ``identity_rules`` decides."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec
from msgspec.structs import replace

from rostra.agent.config import Loaded
from rostra.agent.housekeeping import next_round
from rostra.agent.layout import identity_rules as rules
from rostra.agent.layout.identity_rules import Change, Log, NodeFacts
from rostra.agent.layout.identity_search import AGAIN_S, ANSWER_S, TO_ACCEPT_LOG, IdentitySearch, described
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
        self._seen_at_s = 0.0
        """When the confirmed gossip was last heard. It is stored only at a stop or a failure of the link, to save writes."""

    async def find(self, configured: Callable[[], Identity]) -> NodeFacts:
        """As ``IdentitySearch.find``."""
        found = await self._search.find(configured)
        self._facts = found.facts
        if found.is_confirmed:
            self._search.wrong.reset()
        self._is_confirmed = found.is_confirmed
        self.is_provisional = found.is_provisional
        return found.facts

    def follow(self, own: OwnProcess, tokens: AgentTokens | None, servers: ServersByGossip | None, engine: Engine | None) -> None:
        """Sets the sources of the facts to store, once they are built. Raises ``RostraError`` if the log is of another cluster."""
        self._own = own
        own.pinned_cluster = self.cluster
        self._sources = tokens, servers, engine
        if servers is not None and self._facts.servers:
            servers.recall(self._facts.servers)
        self._check_log()

    def cluster(self) -> str:
        return self._facts.cluster

    async def run(self) -> None:
        """Returns, which stops the process, if the facts have changed."""
        while True:
            if self._is_in_contact:
                self._seen_at_s = self._own.gossip_heard_at_s
            else:
                self._facts = replace(self._facts, seen_at_s=max(self._facts.seen_at_s, self._seen_at_s))
                with contextlib.suppress(RostraError):
                    await self._compare_with_gossip()
            if self.has_changed:
                return
            if self._is_confirmed:
                self._check_log()
                await self._store()
            await (next_round() if self._is_confirmed else asyncio.sleep(AGAIN_S))

    async def stop(self) -> None:
        if self._facts.cluster and (self._own.is_leaving or self._is_in_contact):
            cluster = "" if self._own.is_leaving else self._facts.cluster
            self._facts = replace(self._facts, cluster=cluster, seen_at_s=max(self._facts.seen_at_s, self._own.gossip_heard_at_s))
            await self._store()

    @property
    def _is_in_contact(self) -> bool:
        return self._checked_failures == self._own.link_failures

    async def _compare_with_gossip(self) -> None:
        search, known, failures = self._search, self._facts, self._own.link_failures
        if self._is_confirmed:
            status = await search.gossip.get_status(ANSWER_S, without_pools=True)
            pinned, joined = status.pinned_cluster, status.joined_cluster
            told = replace(known, identity=status.identity, cluster=pinned or known.cluster, joined_cluster=joined)
            is_final = not rules.awaits_cluster(search.setup, known, pinned, joined)
        else:
            told, _ = await search.ask()
            is_final = False
        survey = await search.survey(known, told)
        match rules.while_running(search.setup, known, told, search.wrong.elapsed_s or 0, survey, is_confirmed=self._is_confirmed):
            case Change.ACCEPT:
                search.wrong.reset()
                self._facts = replace(known, cluster=told.cluster, joined_cluster=told.joined_cluster or known.joined_cluster)
                self._is_confirmed = True
                if is_final:
                    self._facts = replace(self._facts, seen_at_s=time.time())
                    self._checked_failures = failures
            case Change.IGNORE:
                search.wrong.start()
            case Change.FOLLOW:
                log.warning("the server was rebuilt: this process starts again", extra={"was": known.cluster, "is": told.cluster})
                await self._write(replace(known, cluster=told.cluster))
                self.has_changed = True
            case Change.RESTART:
                log.warning("gossip is back, and describes the node differently: this process starts again")
                self.has_changed = True

    def _check_log(self) -> None:
        if (engine := self._sources[2]) is None:
            return
        held = cluster_tag(engine.view.cluster_id)
        match rules.judge_log(held, self._facts.cluster):
            case Log.FOREIGN:
                problem = f"the Raft log belongs to cluster {held}, but gossip is {described(self._facts)}"
                raise RostraError(f"{problem}. {OWN_DIRECTORY}. {TO_ACCEPT_LOG}")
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
            writer_id=self._own.id,
        )
        await self._write(facts)

    async def _write(self, facts: NodeFacts) -> None:
        if self._file is not None and facts != self._stored:
            with contextlib.suppress(OSError):  # a full disk must not end the process
                await on_disk(replace_file, self._file, msgspec.json.encode(facts))
                self._stored = facts
