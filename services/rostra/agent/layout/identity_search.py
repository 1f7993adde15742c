"""Finds the node that a starting process belongs to, if gossip runs elsewhere.

The process queries the gossip process for the node's *facts* (name, ID and cluster), and compares them with those stored by its last run.
If gossip is down, it may start with the stored facts. If it runs a *sole role* (consensus or local, which a node may have only once), it
also waits for its predecessor to stop. ``identity_rules`` makes the decisions. Until then, the process is *refused*. A server is *rebuilt*
if it was set up again with a new cluster. Gossip *pins* a server's cluster ID by storing it as the only one to accept.
"""

import asyncio
import contextlib
import logging
import math
import os
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from socket import gethostname
from typing import Final
from urllib.parse import unquote

import msgspec
from msgspec.structs import replace

from rostra.agent.layout import identity_rules as rules
from rostra.agent.layout.identity_rules import AddressKind, Decision, NodeFacts, ProcessSetup, RebuildEvidence, Relation
from rostra.agent.layout.loopback_node import require_reachable_node
from rostra.agent.layout.missing_flags import RESPONSE_TIMEOUT_S, WARNING_INTERVAL_S, advice_to_reach
from rostra.agent.node.generations import Generation, Store, generations_from_proto
from rostra.agent.node.roster import listed_roles
from rostra.agent.node.sole_roles import SOLE_ROLES, SUCCESSOR, require_role
from rostra.agent.parent import WORKER_VARIABLE
from rostra.agent.tokens import FILE as TOKEN_FILE
from rostra.agent.wiring import Wiring
from rostra.common.access.modes import enforces
from rostra.common.files.disk_threads import on_disk
from rostra.common.listener.addressee import AddressedChannel, describe_node
from rostra.common.model.identity import Identity
from rostra.common.model.troubles import FORGET_CLUSTER, OWN_DIRECTORY
from rostra.common.role_clients.calls import response_of
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.rpc.health import is_serving
from rostra.common.rpc.targets import UNIX, host_name
from rostra.config import Loaded, Settings
from rostra.config.roles import WITHOUT_LISTENER
from rostra.errors import ConfigError, Conflict, PermissionDenied, RostraError, TooOld, Unavailable, Unsupported
from rostra.v1.processes_pb2 import GetListRequest, GetListResponse, NodeProcess, TokenChange
from rostra.v1.processes_pb2_grpc import ProcessServiceStub
from rostra.version import VERSION, is_too_old, too_old_message
lazy from rostra.agent.admission.catch_up import CatchUp

log = logging.getLogger("rostra.agent")

RETRY_DELAY_S: Final = 0.25
CHECK_NAME: Final = "check that this name is unique on the network"
TO_ACCEPT_LOG: Final = f"To return to the cluster of this directory, {FORGET_CLUSTER}"
REPLACED_LOG: Final = (
    "Remove this process. To use it instead of the other one, give it an empty data directory if other servers have the log. "
    "On the only server, write consensus/peers.json to roll back to this log, which loses the later writes"
)


class StaleName(Unavailable):
    """A gossip process has responded, but the DNS name in ``-gossip`` may still resolve to that of another node."""


class Stopwatch:
    """Measures how long a condition has lasted."""

    def __init__(self) -> None:
        self._since: float | None = None

    def start(self) -> None:
        """Starts the stopwatch, unless it is already running."""
        if self._since is None:
            self._since = asyncio.get_running_loop().time()

    def reset(self) -> None:
        self._since = None

    @property
    def elapsed_s(self) -> float | None:
        """The time since the start, or None if the stopwatch is not running."""
        return None if self._since is None else asyncio.get_running_loop().time() - self._since


class IdentitySearch:
    """Queries gossip until it responds, or until the process can do without it. ``file`` is None without a data directory."""

    def __init__(self, loaded: Loaded, wiring: Wiring, file: Path | None) -> None:
        self.setup = setup_of(loaded)
        self.gossip = GossipClient(wiring.unaddressed("gossip"))
        self.wrong_node_timer = Stopwatch()
        """Runs from the time that ``-gossip`` first led to an unexpected node."""
        self.is_confirmed = False
        """Whether gossip has confirmed the facts that the roles are built with."""
        self.is_provisional = False
        """Whether the facts come from the settings alone, so that the node's other roles do not share them."""
        self.token_changes: Sequence[TokenChange] = ()
        """Those that gossip knew when it confirmed the facts. The process needs them even if gossip fails before it has started."""
        roles = SOLE_ROLES.intersection(loaded.settings.roles.run) - ({"consensus"} if loaded.settings.etcd.is_on else set())
        self.stores = {role: Store(role, None if file is None else file.parent) for role in roles}
        self._loaded = loaded
        self._settings = loaded.settings
        self._wiring = wiring
        self._file = file
        self._last: NodeFacts | None = None
        """The facts of the previous run, if they are known."""
        self._was_refused = False
        """Whether another process was found to have the sole role."""
        self._has_reported_replaced_log = False
        self._has_missed_gossip = False
        """Whether a query to gossip has failed since this process started."""

    async def find(self, configured: Callable[[], Identity]) -> NodeFacts:
        """Waits for the node's facts, and returns them. ``configured`` returns the identity according to the settings alone.

        Raises ``RostraError`` if the settings or the data directory belong to another node than the gossip process.
        """
        clock = asyncio.get_running_loop().time
        started_at, warned_at = clock(), -math.inf
        self._last = None if self._file is None else await on_disk(stored_facts, self._file, self._settings)
        for role, store in self.stores.items():
            await on_disk(store.load, has_data=self._last is not None and (role == "local" or self._last.has_log))
        catch_up = None
        # A process with its own directory may have missed a rotation of the cluster secrets, and must fetch them before gossip trusts it.
        if self._settings.admission.is_apart:
            catch_up = CatchUp(self._settings, self._wiring.certificates, self.gossip)
        while True:
            try:
                reported, decision = await self.fetch_and_decide()
                if decision is not Decision.ACCEPT:
                    break
                await require_reachable_node(self._settings, reported.identity, self.gossip)
                listed = await self._list_processes() or GetListResponse()
                if await self._is_role_free(reported, generations_from_proto(listed.generations)):
                    self.token_changes = listed.token_changes if self.setup.has_own_tokens else ()
                    break
                self._wiring.reconnect("gossip")
                await asyncio.sleep(RESPONSE_TIMEOUT_S)
                continue
            except TooOld, ConfigError:
                raise
            except OSError as error:
                raise RostraError(f"cannot take over with the data in {error.filename}: {error.strerror}") from None
            except RostraError as error:
                self._has_missed_gossip = True
                has_responded = isinstance(error, StaleName)
                about = {"at": ", ".join(self._settings.roles.gossip), "reason": unquote(str(error))}
            may_start = rules.may_start_without_gossip(clock() - started_at, self.wrong_node_timer.elapsed_s, was_refused=self._was_refused)
            if may_start and (found := await self._facts_without_gossip(configured)) is not None:
                log.warning("gossip is not responding: starting without it", extra={**about, "node": found.identity.name})
                return found
            if catch_up is not None and clock() - started_at >= rules.GOSSIP_WAIT_S:
                await catch_up.after_failure()
            if clock() - warned_at >= WARNING_INTERVAL_S:
                warned_at = clock()
                level = logging.INFO if warned_at - started_at < WARNING_INTERVAL_S else logging.WARNING  # gossip may only be slow to start
                advice = CHECK_NAME if has_responded else advice_to_reach("gossip", self._loaded)
                fields = {"advice": advice} if self._settings.roles.dev_dir else {**about, "advice": advice}
                log.log(level, "waiting for gossip", extra=fields)
            await asyncio.sleep(RETRY_DELAY_S)
        if decision is not Decision.ACCEPT:
            raise RostraError(
                f"{self._refusal_message(reported)} (-gossip {self._settings.roles.gossip[0]} points to {describe_facts(reported)})"
            )
        if self._file is not None and rules.is_foreign(self.setup, self._last, reported) and not await self._shares_directory():
            await on_disk(self._file.with_name(TOKEN_FILE).unlink, missing_ok=True)
        self.wrong_node_timer.reset()
        self.is_confirmed = True
        return reported

    async def fetch_facts(self) -> NodeFacts:
        """Returns the facts that gossip reports. Raises ``RostraError`` if gossip does not respond, and ``TooOld``."""
        try:
            status = await self.gossip.get_status(RESPONSE_TIMEOUT_S, without_pools=True)
        except Unsupported:  # the name leads to another role
            self._wiring.reconnect("gossip")
            raise
        if is_too_old(status.build):
            raise TooOld(too_old_message("the gossip process", status.build))
        return NodeFacts(status.identity, cluster=status.pinned_cluster, joined_cluster=status.joined_cluster, seen_at_s=time.time())

    async def fetch_and_decide(self) -> tuple[NodeFacts, Decision]:
        """Returns gossip's facts, and the decision on them. Raises ``RostraError`` if it does not respond, or its name may be stale."""
        reported = await self.fetch_facts()
        evidence = None if self._last is None else await self.collect_evidence(self._last, reported)
        decision = rules.decide_at_start(self.setup, self._last, reported, self.wrong_node_timer.elapsed_s or 0, evidence)
        if decision is Decision.ASK_AGAIN:
            self.wrong_node_timer.start()
            self._wiring.reconnect("gossip")
            raise StaleName(f"the name resolves to {describe_facts(reported)}")
        reported = rules.with_log_node_id(self.setup, self._last, reported)
        return replace(reported, enforces=await self._does_only_gossip_enforce(reported.identity)), decision

    async def collect_evidence(self, known: NodeFacts, reported: NodeFacts) -> RebuildEvidence | None:
        """Collects evidence on whether the server was rebuilt. Returns None unless gossip reports another cluster, and lists its
        processes."""
        if (
            rules.compare_nodes(self.setup, known, reported) is not Relation.OTHER_CLUSTER
            or (listed := await self._list_processes()) is None
        ):
            return None
        unseen_for_s = time.time() - known.seen_at_s
        return RebuildEvidence(
            taken_roles=frozenset(role for each in listed.processes if each.pinned_cluster != known.cluster for role in each.roles),
            is_source_in_cluster=await self._is_source_in(reported.cluster),
            is_newer=listed.HasField("new_for_ms") and listed.new_for_ms / 1000 < unseen_for_s,
        )

    async def _list_processes(self) -> GetListResponse | None:
        """Returns gossip's process list, or None if gossip does not accept this process as part of its node."""
        stub = ProcessServiceStub(self._wiring.unaddressed("gossip"))
        try:
            listed: GetListResponse = await response_of(stub.GetList(GetListRequest(), timeout=RESPONSE_TIMEOUT_S))
        except PermissionDenied:
            return None
        return listed

    async def _is_source_in(self, cluster: str) -> bool:
        """Whether the role that this process reads from belongs to ``cluster``. That is the catalog or, for a read-only catalog (observer),
        consensus."""
        source = "consensus" if self._settings.roles.observer else "catalog"
        for address in self._wiring.addresses(source):
            channel = AddressedChannel(self._wiring.channel_at(source, address), lambda: cluster)
            with contextlib.suppress(RostraError):  # a service of another cluster refuses the call
                await response_of(is_serving(channel, timeout_s=RESPONSE_TIMEOUT_S))
                return True
        return False

    async def _shares_directory(self) -> bool:
        return self._file is not None and await on_disk(_is_directory_of_gossip, self._file.parent, self._settings)

    async def _does_only_gossip_enforce(self, identity: Identity) -> bool:
        """Whether the gossip process enforces ACLs although this process lacks the ``acl`` block."""
        if self._settings.acl.enabled:
            return False
        try:
            members, _ = await self.gossip.list_members(name=identity.name)
        except PermissionDenied:
            return True
        return any(each.name == identity.name and enforces(each.tags) for each in members)

    async def _is_role_free(self, reported: NodeFacts, latest: Mapping[str, Generation]) -> bool:
        """Whether this process may take its sole roles now. True if it has none. Raises ``OSError``."""
        if not (roles := SOLE_ROLES.intersection(self._settings.roles.run)):
            return True
        defers_to_predecessor = rules.may_have_predecessor(
            self._last, reported, was_refused=self._was_refused, has_missed_gossip=self._has_missed_gossip
        )
        # Gossip refuses the ID ``SUCCESSOR`` just after its own start, so that a predecessor has time to reconnect.
        process = NodeProcess(id=SUCCESSOR if defers_to_predecessor else "first", roles=roles, version=VERSION, host=gethostname())
        # The generations of another node or cluster say nothing about this directory.
        is_same_node = rules.compare_nodes(self.setup, self._last or reported, reported) in (Relation.SAME, Relation.NEW_ID)
        for role in self.stores.keys() & latest.keys() if is_same_node else ():
            await on_disk(self.stores[role].compare, latest[role])
        try:
            await require_role(self._wiring.unaddressed("gossip"), process, self.stores if is_same_node else {})
        except Conflict as error:
            if not self._was_refused:
                log.warning("waiting for the previous process to stop", extra={"reason": error})
            self._was_refused = True
            return False
        for role in () if is_same_node else self.stores:
            await on_disk(self.stores[role].adopt, latest.get(role, Generation()))
        return await self._may_use_log()

    async def _may_use_log(self) -> bool:
        """Whether the Raft log is current, or the operator has asked to roll back to it. True without a log."""
        store = self.stores.get("consensus")
        if store is None or not store.is_replaced or self._file is None:
            return True
        if await on_disk((self._file.parent / "consensus" / "peers.json").exists):
            await on_disk(store.claim)
            return True
        if not self._has_reported_replaced_log:
            self._has_reported_replaced_log = True
            log.error("not starting: another process has a newer Raft log", extra={"advice": REPLACED_LOG})
        return False

    def _refusal_message(self, reported: NodeFacts) -> str:
        if not (key := rules.contradicted_key(self.setup, reported.identity)):
            assert self._last is not None
            has_other_log = self._last.has_log and rules.compare_nodes(self.setup, self._last, reported) is Relation.OTHER_CLUSTER
            remedy = TO_ACCEPT_LOG if has_other_log else f"To move the directory to that node, delete {self._file}"
            return f"the data directory belongs to {describe_facts(self._last)}. {OWN_DIRECTORY}, and that -gossip is correct. {remedy}"
        if key == "node_id" and self.setup.has_node_key:
            return (
                "gossip uses a different node key: "
                "give each process of the server the same -node-key-file, and give this one an empty directory"
            )
        mine, theirs = self.setup.configured[key], rules.values_by_key(reported.identity)[key]
        return f"{key} is configured as {mine!r}, but gossip reports {theirs!r} for this node"

    async def _facts_without_gossip(self, configured: Callable[[], Identity]) -> NodeFacts | None:
        """Returns the facts with which the process can start while gossip is down, or None if it must keep waiting."""
        last, acl, roles = self._last, self._settings.acl, self._settings.roles.run
        if any(store.is_replaced for store in self.stores.values()):
            return None
        if rules.needs_tokens_from_gossip(self.setup, shares_token_file=acl.token_persistence and await self._shares_directory()):
            return None
        if last is not None and (last.has_log or "consensus" not in roles) and not rules.contradicted_key(self.setup, last.identity):
            return last
        # DNS and the gateway write nothing in the node's name, so any identity will do. Without a token, DNS would deny every service.
        has_token = not acl.enabled or acl.tokens.default or (acl.tokens.dns and roles == ("dns",))
        if WITHOUT_LISTENER.issuperset(roles) and "upstreams.catalog" in self._loaded.given and has_token:
            with contextlib.suppress(RostraError):
                self.is_provisional = await response_of(is_serving(self._wiring.channel("catalog"), timeout_s=RESPONSE_TIMEOUT_S))
        return NodeFacts(configured(), enforces=not acl.enabled) if self.is_provisional else None


def stored_facts(file: Path, settings: Settings) -> NodeFacts | None:
    """Reads ``ROLE.identity``. Returns None if it is missing or corrupt, or if gossip uses the directory for another node."""
    directory = file.parent
    try:
        facts = msgspec.json.decode(file.read_bytes(), type=NodeFacts)
        if _is_directory_of_gossip(directory, settings) and (directory / "node-id").read_text().strip() != facts.identity.id:
            return None
    except OSError, ValueError, msgspec.DecodeError:
        return None
    return replace(facts, has_log=facts.has_log and not settings.etcd.is_on and (directory / "consensus" / "log.mdb").exists())


def _is_directory_of_gossip(directory: Path, settings: Settings) -> bool:
    return settings.roles.gossip[0].startswith(UNIX) and (directory / "gossip.lock").exists()


def setup_of(loaded: Loaded) -> ProcessSetup:
    settings = loaded.settings
    gossip, own = settings.roles.gossip[0], settings.identity
    values = {"node_name": own.node_name, "node_id": own.node_id, "datacenter": own.datacenter}
    return ProcessSetup(
        gossip=AddressKind.SOCKET if gossip.startswith(UNIX) else AddressKind.NAME if host_name(gossip) else AddressKind.IP,
        roles=frozenset(listed_roles(settings.roles.run, is_observer=settings.roles.observer)),
        configured={key: value for key, value in values.items() if key in loaded.given},
        has_node_key=bool(settings.admission.node_key),
        has_log_in_memory=settings.dev and "consensus" in settings.roles.run,
        has_own_tokens=settings.acl.enabled and WORKER_VARIABLE not in os.environ,
    )


def describe_facts(facts: NodeFacts) -> str:
    return describe_node(facts.identity, facts.cluster)
