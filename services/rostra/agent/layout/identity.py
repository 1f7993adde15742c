"""How a process without gossip learns which node it belongs to (docs/design/processes.md#a-start-without-gossip).

It asks gossip, and stores the answer. While gossip is down, it starts from what it has stored, and it follows later changes.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import os
from collections.abc import Callable, Collection
from pathlib import Path
from socket import gethostname
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from rostra.agent.config import Loaded, Settings
from rostra.agent.config.roles import WITHOUT_DOOR
from rostra.agent.housekeeping import next_round
from rostra.agent.node.own import OwnProcess
from rostra.agent.node.sole_roles import SOLE_ROLES, SUCCESSOR, require_role
from rostra.agent.tokens import AgentTokens
from rostra.agent.wiring import Wiring
from rostra.common.access.modes import enforces
from rostra.common.disk_threads import on_disk
from rostra.common.durable import replace_file
from rostra.common.model.identity import Identity
from rostra.common.model.members import Member
from rostra.common.model.servers import cluster_tag
from rostra.common.model.troubles import OWN_DIRECTORY
from rostra.common.part import Part
from rostra.common.role_clients.calls import answer_of
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.rpc.addressee import describe_node
from rostra.common.rpc.health import is_serving
from rostra.common.rpc.targets import UNIX, host_name
from rostra.common.telemetry import troubles
from rostra.errors import Conflict, PermissionDenied, RostraError, Unavailable, Unsupported
from rostra.v1.processes_pb2 import NodeProcess
from rostra.version import VERSION

if TYPE_CHECKING:
    from rostra.agent.upstream.members import ServersByGossip
    from rostra.consensus.service.engine import Engine

log = logging.getLogger("rostra.agent")

ANSWER_S: Final = 1.0
AGAIN_S: Final = 0.25
WAIT_S: Final = 3.0
"""Gossip gets this time to start too. The node may have a new address, and the process would then start twice."""
WARN_S: Final = 30.0
START_GOSSIP: Final = (
    "start gossip; if it has another data directory, start it with -grpc-addr, and pass that address to this process as -gossip"
)
STALE_NAME_S: Final = 15.0
"""A name may lead to the wrong process for this long, because hosts that restart together can swap their addresses."""


class NodeFacts(Struct, frozen=True):
    """What a process knows of its node."""

    identity: Identity
    enforces: bool = False
    """The process lacks the ``acl`` block, but gossip enforces access control."""
    token_slots: tuple[str, ...] = ()
    """The slots whose tokens the API has set. Without ``enable_token_persistence``, only gossip has their secrets."""
    servers: tuple[Member, ...] = ()
    """The living servers, for DNS and the gateway of a client."""
    has_log: bool = False
    """Consensus has joined a cluster. An empty server needs gossip, or it might begin a second cluster."""
    cluster: str = ""
    """The cluster that gossip has pinned, if any."""


class NodeIdentity(Part):
    """Finds the facts before the roles are built, and then runs as a part that keeps their file up to date."""

    name = "identity"
    _facts: NodeFacts

    def __init__(self, loaded: Loaded, wiring: Wiring, folder: Path | None) -> None:
        self.has_changed = False
        """Gossip has contradicted the facts that the roles were built with, so the process must start again."""
        self._loaded = loaded
        self._settings = loaded.settings
        self._wiring = wiring
        self._gossip = GossipClient(wiring.unaddressed("gossip"))
        self._file = None if folder is None else folder / f"{self._settings.roles.run[0]}.identity"
        self._stored: NodeFacts | None = None
        self._is_confirmed = False
        self._last: NodeFacts | None = None
        """The facts of the previous run, if they are known."""
        self._was_refused = False
        self._has_missed_gossip = False
        self._checked_failures = -1
        self._wrong_since: float | None = None
        self.is_provisional = False
        """The identity comes from the settings alone, so the other roles of the node do not share it."""

    async def find(self, configured: Callable[[], Identity]) -> NodeFacts:
        """Waits until gossip answers, or until the process can do without it. ``configured`` returns the identity by the settings alone.
        Raises ``RostraError`` if they name another node than gossip does."""
        clock = asyncio.get_running_loop().time
        began, warned_at = clock(), -math.inf
        self._last = None if self._file is None else await on_disk(_stored_facts, self._file)
        catch_up = None
        if self._settings.admission.is_apart:
            from rostra.agent.admission.catch_up import CatchUp

            catch_up = CatchUp(self._settings, self._wiring.certificates, self._gossip)
        while True:
            try:
                self._facts = await self._ask()
                if (problem := self._problem(self._facts)) or await self._is_role_free():
                    break
                self._wiring.reconnect("gossip")
                await asyncio.sleep(ANSWER_S)
                continue
            except RostraError as error:
                self._has_missed_gossip = True
                about = {"at": ", ".join(self._settings.roles.gossip), "reason": unquote(str(error))}
            if clock() - began >= WAIT_S:
                is_in_doubt = self._wrong_since is not None and clock() - self._wrong_since < 2 * STALE_NAME_S
                if not (is_in_doubt or self._was_refused) and (facts := await self._without_gossip(configured)) is not None:
                    log.warning("gossip does not answer: this process starts without it", extra={**about, "node": facts.identity.name})
                    self._facts = facts
                    return facts
                if catch_up is not None:
                    await catch_up.after_failure()
            if clock() - warned_at >= WARN_S:
                warned_at = clock()
                level = logging.INFO if warned_at - began < WARN_S else logging.WARNING  # gossip may only be slow to start
                advice = advice_to_reach("gossip", self._settings, self._loaded.given) or START_GOSSIP
                fields = {"advice": advice} if self._settings.roles.dev_dir else {**about, "advice": advice}
                log.log(level, "waiting for gossip", extra=fields)
            await asyncio.sleep(AGAIN_S)
        if problem:
            raise RostraError(f"{problem} (-gossip {self._settings.roles.gossip[0]} leads to {_described(self._facts)})")
        self._is_confirmed = True
        return self._facts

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
                if self._checked_failures != self._own.link_failures and await self._has_changed():  # a new gossip breaks the link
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

    async def _has_changed(self) -> bool:
        """Compares the facts with gossip's, and learns the cluster. Once they are confirmed, it ignores the gossip of a stranger."""
        known, failures = self._facts, self._own.link_failures
        if self._is_confirmed:
            status = await self._gossip.get_status(ANSWER_S, without_pools=True)
            told = replace(known, identity=status.identity, cluster=status.pinned_cluster or known.cluster)
            would_lose_log = self._settings.dev and self._wiring.is_here("consensus") and told != known
            if told.identity.id != known.identity.id or self._is_namesake(told, known) or would_lose_log:
                return False
            if status.pinned_cluster or not known.identity.server or self._settings.roles.gossip[0].startswith(UNIX):
                self._checked_failures = failures  # otherwise gossip may still pin a cluster
        else:
            told = await self._ask()
        if (told.identity, told.enforces) != (known.identity, known.enforces) or _clusters_differ(told.cluster, known.cluster):
            return True
        self._facts, self._is_confirmed = replace(known, cluster=told.cluster), True
        return False

    def _is_namesake(self, told: NodeFacts, known: NodeFacts) -> bool:
        """With a node key, only the server's own gossip responds, so another cluster is one that was rebuilt."""
        return _clusters_differ(told.cluster, known.cluster) and not self._settings.admission.node_key

    def _check_log(self) -> None:
        if (engine := self._sources[2]) is None:
            return
        held = cluster_tag(engine.view.cluster_id)
        if _clusters_differ(held, self._facts.cluster):
            raise RostraError(f"the Raft log belongs to cluster {held}, but gossip is {_described(self._facts)}. {OWN_DIRECTORY}")
        if self._facts.cluster and not held:
            troubles.report("log_lost", f"The cluster is {self._facts.cluster}.")
        else:
            troubles.clear("log_lost")

    async def _is_role_free(self) -> bool:
        if not (roles := SOLE_ROLES.intersection(self._settings.roles.run)):
            return True
        may_have_predecessor = self._was_refused or (self._has_missed_gossip and self._facts.cluster and self._last is None)
        process = NodeProcess(id=SUCCESSOR if may_have_predecessor else "first", roles=roles, version=VERSION, host=gethostname())
        try:
            await require_role(self._wiring.unaddressed("gossip"), process)
        except Conflict as error:
            if not self._was_refused:
                log.warning("waiting for the predecessor to stop", extra={"reason": error})
            self._was_refused = True
            return False
        return True

    def _problem(self, told: NodeFacts) -> str:
        """Returns why the settings or the data directory do not fit this node, if so."""
        if (contradiction := self._contradiction(told.identity)) or (last := self._last) is None:
            return contradiction
        if last.identity.id == told.identity.id:
            is_foreign = self._is_namesake(told, last)
        else:
            has_data = not SOLE_ROLES.isdisjoint(self._settings.roles.run) and not self._settings.roles.gossip[0].startswith(UNIX)
            is_foreign = has_data and (derives_id(self._settings) or last.identity.name != told.identity.name)
        advice = f"{OWN_DIRECTORY}, and that -gossip is right. To move the directory to that node, delete {self._file}"
        return f"the data directory belongs to {_described(last)}. {advice}" if is_foreign else ""

    async def _ask(self) -> NodeFacts:
        try:
            status = await self._gossip.get_status(ANSWER_S, without_pools=True)
        except Unsupported:  # the name leads to another role
            self._wiring.reconnect("gossip")
            raise
        identity, facts = status.identity, NodeFacts(status.identity, cluster=status.pinned_cluster)
        if self._may_be_stale_name(facts):
            self._wiring.reconnect("gossip")
            raise Unavailable(f"the name leads to {_described(facts)}")
        if self._settings.acl.enabled:
            return facts
        try:
            members, _ = await self._gossip.list_members(name=identity.name)
        except PermissionDenied:
            return replace(facts, enforces=True)
        return replace(facts, enforces=any(each.name == identity.name and enforces(each.tags) for each in members))

    def _may_be_stale_name(self, told: NodeFacts) -> bool:
        """Whether ``-gossip`` is a name that has led to an unexpected node for less than ``STALE_NAME_S``."""
        is_expected = not self._problem(told) and (self._last or told).identity.id == told.identity.id
        if is_expected or not host_name(self._settings.roles.gossip[0]):
            return False
        now = asyncio.get_running_loop().time()
        if self._wrong_since is None:
            self._wrong_since = now
        return now - self._wrong_since < STALE_NAME_S

    def _contradiction(self, identity: Identity) -> str:
        configured = self._settings.identity
        for key, mine, theirs in (
            ("node_name", configured.node_name, identity.name),
            ("node_id", configured.node_id, identity.id),
            ("datacenter", configured.datacenter, identity.datacenter),
        ):
            if key in self._loaded.given and mine.lower() != theirs.lower():
                if key == "node_id" and self._settings.admission.node_key:
                    return (
                        "gossip has another key: give each process of the server the same -node-key-file, and this one an empty directory"
                    )
                return f"{key} is configured as {mine!r}, but gossip reports {theirs!r} for this node"
        return ""

    async def _without_gossip(self, configured: Callable[[], Identity]) -> NodeFacts | None:
        stored = None if self._file is None else await on_disk(usable_facts, self._file, self._settings)
        if stored is not None and not self._contradiction(stored.identity):
            return stored
        # DNS and the gateway write nothing in the node's name, so any identity serves. Only gossip knows if the API has set their tokens.
        if WITHOUT_DOOR.issuperset(self._settings.roles.run) and "upstreams.catalog" in self._loaded.given and self._has_token():
            with contextlib.suppress(RostraError):
                if await answer_of(is_serving(self._wiring.channel("catalog"), timeout_s=ANSWER_S)):
                    self.is_provisional = True
                    return NodeFacts(configured(), enforces=not self._settings.acl.enabled)
        return None

    def _has_token(self) -> bool:
        acl = self._settings.acl
        return not acl.enabled or bool(acl.tokens.default or (acl.tokens.dns and self._settings.roles.run == ("dns",)))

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


def advice_to_reach(role: str, settings: Settings, given: Collection[str]) -> str:
    """Returns what to check if a service does not respond. It is empty if the user has not said where the service is."""
    if directory := settings.roles.dev_dir:
        return f"run rostra {role} -dev as the same user ({os.geteuid()}) and with the same TMPDIR, so that it uses {directory}"
    if f"upstreams.{role}" not in given:
        return ""
    address = ",".join(getattr(settings.roles, role))
    listens = "uses that socket's directory" if address.startswith("unix:") else "has a -grpc-addr that this host can reach (:: for IPv6)"
    return f"nothing responds at {address}: check the address, and that {role} is running and {listens}"


def derives_id(settings: Settings) -> bool:
    """Whether a new node takes its ID from its name. Any other returns with a new ID if gossip loses its data directory."""
    return settings.roles.spans_hosts and settings.server.enabled


def _described(facts: NodeFacts) -> str:
    return describe_node(facts.identity, facts.cluster)


def _clusters_differ(one: str, other: str) -> bool:
    return bool(one and other) and one != other


def _stored_facts(file: Path) -> NodeFacts | None:
    try:
        return msgspec.json.decode(file.read_bytes(), type=NodeFacts)
    except (OSError, ValueError, msgspec.DecodeError):
        return None


def usable_facts(file: Path, settings: Settings) -> NodeFacts | None:
    """Reads the stored facts. None if the file is missing or damaged, or if it is not safe to start from it."""
    folder = file.parent
    try:
        facts = msgspec.json.decode(file.read_bytes(), type=NodeFacts)
        shares_folder = settings.roles.gossip[0].startswith("unix:") and (folder / "gossip.lock").exists()
        if shares_folder and (folder / "node-id").read_text().strip() != facts.identity.id:
            return None
    except (OSError, ValueError, msgspec.DecodeError):
        return None
    if "consensus" in settings.roles.run and (settings.etcd.is_on or not (facts.has_log and (folder / "consensus" / "log.mdb").exists())):
        return None
    acts_for_tokens = settings.acl.enabled and not {"local", *WITHOUT_DOOR}.isdisjoint(settings.roles.run)
    if acts_for_tokens and not AgentTokens(settings.acl, folder).set_by_api.keys() >= set(facts.token_slots):
        return None  # DNS would deny that a service exists
    return facts
