"""Keeps a process that does not run gossip tied to its node (docs/design/processes.md#identity-checks).

The node's gossip process is the source of its *facts*: the node's name, ID and cluster. This module stores them in ``ROLE.identity``, so
that the process can later start without gossip, and restarts the process if they change. ``identity_rules`` makes the decisions. A server's
cluster is *pinned*: gossip has stored its ID as the only one to accept. The facts are *confirmed* once gossip has reported them in this
run.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable
from pathlib import Path

import msgspec
from msgspec.structs import replace

from rostra.agent.housekeeping import next_round
from rostra.agent.layout import identity_rules as rules
from rostra.agent.layout.identity_rules import Decision, NodeFacts
from rostra.agent.layout.identity_search import RETRY_DELAY_S, TO_ACCEPT_LOG, IdentitySearch, describe_facts
from rostra.agent.tokens import AgentTokens
from rostra.agent.wiring import Wiring
from rostra.common.files.disk_threads import on_disk
from rostra.common.files.durable import replace_file
from rostra.common.model.identity import Identity
from rostra.common.model.servers import cluster_tag
from rostra.common.model.troubles import OWN_DIRECTORY
from rostra.common.part import Part
from rostra.common.telemetry import troubles
from rostra.config import Loaded
from rostra.errors import RostraError, TooOld
lazy from rostra.agent.control import Control
lazy from rostra.agent.upstream.members import ServersByGossip
lazy from rostra.consensus.service.engine import Engine

log = logging.getLogger("rostra.agent")


class NodeIdentity(Part):
    """Finds the node's facts before the roles are built, and then keeps checking them and updating their file."""

    name = "identity"
    _facts: NodeFacts

    def __init__(self, loaded: Loaded, wiring: Wiring, directory: Path | None) -> None:
        self.has_changed = False
        """Whether gossip has contradicted the facts that the roles were built with, so that the process must restart."""
        self._file = None if directory is None else directory / f"{loaded.settings.roles.run[0]}.identity"
        self.search = IdentitySearch(loaded, wiring, self._file)
        self._wiring = wiring
        self._is_on_etcd = loaded.settings.etcd.is_on
        self._stored: NodeFacts | None = None
        self._writing = asyncio.Lock()
        self._checked_failures = -1
        """The failure count of the stream to gossip when the facts were last confirmed. A restart of gossip raises that count."""
        self._seen_at_s = 0.0
        """When gossip was last heard while the facts were confirmed. To save writes, it is stored only at a stop or when the stream
        fails."""

    async def find(self, configured: Callable[[], Identity]) -> NodeFacts:
        """Returns the node's facts: from gossip or, if it is down, from the last run or from ``configured``. Waits until one of these is
        usable."""
        self._facts = await self.search.find(configured)
        return self._facts

    def follow(self, control: Control, tokens: AgentTokens | None, servers: ServersByGossip | None, engine: Engine | None) -> None:
        """Connects the built components whose state is stored with the facts. Raises ``RostraError`` if the Raft log is another
        cluster's."""
        self._control, self._own = control, control.node.own
        self._own.pinned_cluster = self.cluster
        self._own.stores = self.search.stores
        self._servers, self._engine = servers, engine
        if tokens is not None:
            tokens.merge(self.search.token_changes)
        if servers is not None and self._facts.servers:
            # The servers of the last run are used until gossip shows any.
            servers.recall(self._facts.servers)
        self._check_log()

    def cluster(self) -> str:
        return self._facts.cluster

    async def run(self) -> None:
        """Keeps comparing the facts with gossip's. Returns if they have changed, which stops the process. Raises ``TooOld``."""
        yields_until = asyncio.get_running_loop().time() + rules.YIELD_FOR_S
        while True:
            if self._is_in_contact:
                self._seen_at_s = self._own.gossip_heard_at_s
            else:
                self._facts = replace(self._facts, seen_at_s=max(self._facts.seen_at_s, self._seen_at_s))
                try:
                    await self._compare_with_gossip()
                except TooOld:
                    raise
                except RostraError:
                    pass
            if self.search.is_confirmed and not self.has_changed:
                self._check_log()
            await self._claim_generations(yields_until)
            await self._store()
            if self.has_changed:
                return
            must_claim = self._facts.has_log and any(not each.has_claimed for role, each in self.search.stores.items() if role != "local")
            await (next_round() if self.search.is_confirmed and not must_claim else asyncio.sleep(RETRY_DELAY_S))

    async def stop(self) -> None:
        if self._control.is_leaving:
            self._facts = replace(self._facts, cluster="")
        elif self._is_in_contact:
            self._facts = replace(self._facts, seen_at_s=max(self._facts.seen_at_s, self._own.gossip_heard_at_s))
        await self._store()

    @property
    def _is_in_contact(self) -> bool:
        """Whether the stream to gossip has not failed since the facts were last confirmed."""
        return self._checked_failures == self._own.link_failures

    async def _compare_with_gossip(self) -> None:
        search, known, failures = self.search, self._facts, self._own.link_failures
        if search.is_confirmed:
            reported = rules.with_log_node_id(search.setup, known, replace(await search.fetch_facts(), enforces=known.enforces))
        else:
            reported, _ = await search.fetch_and_decide()
        evidence = await search.collect_evidence(known, reported)
        log_id = next((each.log_node_id for each in self._control.node.listed() if each.log_node_id), "")
        wrong_for_s = search.wrong_node_timer.elapsed_s or 0
        decision = rules.decide_while_running(
            search.setup, known, reported, wrong_for_s, evidence, is_confirmed=search.is_confirmed, log_id=log_id
        )
        if decision is Decision.ASK_AGAIN:
            search.wrong_node_timer.start()
        elif decision is Decision.ACCEPT:
            search.wrong_node_timer.reset()
            # A start forgets the cluster that gossip has forgotten, even if gossip responds only after the roles were built.
            cluster = reported.cluster or (known.cluster if search.is_confirmed else "")
            search.is_confirmed = True
            self._facts = replace(known, cluster=cluster, joined_cluster=reported.joined_cluster or known.joined_cluster)
            if not rules.awaits_cluster(search.setup, known, reported):
                self._facts = replace(self._facts, seen_at_s=reported.seen_at_s)
                self._checked_failures = failures
        else:
            self.has_changed = True
            if search.is_confirmed:  # with the new facts stored, the next start need not wait again to rule out a stale DNS name
                self._facts = replace(known, identity=reported.identity, cluster=reported.cluster or known.cluster)
            if rules.was_rebuilt(search.setup, evidence):
                log.warning("the server was rebuilt: restarting this process", extra={"was": known.cluster, "is": reported.cluster})
            else:
                log.warning("gossip reconnected and reports a different node identity: restarting this process")

    def _check_log(self) -> None:
        """Compares the Raft log's cluster with the pinned one. Raises ``RostraError`` if they differ, and reports a lost log."""
        if (engine := self._engine) is None or self._is_on_etcd:
            return
        log_cluster, pinned = cluster_tag(engine.view.cluster_id), self._facts.cluster
        if rules.clusters_differ(log_cluster, pinned):
            problem = f"the Raft log belongs to cluster {log_cluster}, but gossip is {describe_facts(self._facts)}"
            raise RostraError(f"{problem}. {OWN_DIRECTORY}. {TO_ACCEPT_LOG}")
        if pinned and not log_cluster:
            troubles.report("log_lost", f"The cluster is {pinned}.")
        else:
            troubles.clear("log_lost")
        self._facts = replace(self._facts, has_log=bool(log_cluster))
        self._own.log_node_id = self._facts.identity.id if log_cluster else ""

    async def _claim_generations(self, yields_until: float) -> None:
        """Claims the generations that are due. The local role also claims its own before its first write."""
        for role, store in self.search.stores.items():
            if role == "local":
                is_due = not store.generation.id and self._is_in_contact and asyncio.get_running_loop().time() >= yields_until
            else:  # a copy that no catalog uses has no newer writes than the original
                engine = self._engine
                is_due = self._facts.has_log and engine is not None and (not store.generation.id or engine.state_machines.has_primary)
            if is_due and not store.has_claimed:
                with contextlib.suppress(OSError):  # the next round tries again
                    await on_disk(store.claim)

    async def _store(self) -> None:
        servers = self._servers
        async with self._writing:
            facts = replace(
                self._facts,
                # The local role stores no servers, because only gossip can detect that its directory is a copy of a live node's.
                servers=() if servers is None or self._wiring.is_here("local") else servers.live_servers(),
            )
            if self._file is not None and self.search.is_confirmed and facts != self._stored:
                with contextlib.suppress(OSError):  # a full disk must not stop the process
                    await on_disk(replace_file, self._file, msgspec.json.encode(facts))
                    self._stored = facts
