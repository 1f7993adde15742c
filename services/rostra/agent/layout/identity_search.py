"""How a starting process without gossip finds its node (docs/design/processes.md#a-start-without-gossip). ``identity_rules`` decides."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import os
import time
from collections.abc import Callable, Collection
from pathlib import Path
from socket import gethostname
from typing import Final
from urllib.parse import unquote

from msgspec import Struct
from msgspec.structs import replace

from rostra.agent.config import Loaded, Settings
from rostra.agent.config.roles import WITHOUT_DOOR
from rostra.agent.layout import identity_rules as rules
from rostra.agent.layout.identity_file import stored_facts, usable_facts
from rostra.agent.layout.identity_rules import Address, NodeFacts, Setup, Start, Survey
from rostra.agent.node.roster import listed_roles
from rostra.agent.node.sole_roles import SOLE_ROLES, SUCCESSOR, require_role
from rostra.agent.wiring import Wiring
from rostra.common.access.modes import enforces
from rostra.common.disk_threads import on_disk
from rostra.common.model.identity import Identity
from rostra.common.model.troubles import FORGET_CLUSTER, OWN_DIRECTORY
from rostra.common.role_clients.calls import answer_of
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.rpc.addressee import AddressedChannel, describe_node
from rostra.common.rpc.health import is_serving
from rostra.common.rpc.targets import UNIX, host_name
from rostra.errors import Conflict, PermissionDenied, RostraError, Unavailable, Unsupported
from rostra.v1.processes_pb2 import GetListRequest, GetListResponse, NodeProcess
from rostra.v1.processes_pb2_grpc import ProcessServiceStub
from rostra.version import VERSION

log = logging.getLogger("rostra.agent")

ANSWER_S: Final = 1.0
AGAIN_S: Final = 0.25
WARN_S: Final = 30.0
START_GOSSIP: Final = (
    "start gossip; if it has another data directory, start it with -grpc-addr, and pass that address to this process as -gossip"
)
CHECK_NAME: Final = "check that this name is unique on the network"
TO_ACCEPT_LOG: Final = f"To return to the cluster of this directory, {FORGET_CLUSTER}"


class StaleName(Unavailable):
    """Gossip has responded, but its name may still lead to another node's."""


class Found(Struct, frozen=True):
    """The facts to build the roles with."""

    facts: NodeFacts
    is_confirmed: bool = False
    """They come from gossip."""
    is_provisional: bool = False
    """They come from the settings alone, so the other roles of the node do not share them."""


class Stopwatch:
    """Measures how long a condition has lasted."""

    def __init__(self) -> None:
        self._since: float | None = None

    def start(self) -> None:
        """Does nothing if it is running."""
        if self._since is None:
            self._since = asyncio.get_running_loop().time()

    def reset(self) -> None:
        self._since = None

    @property
    def elapsed_s(self) -> float | None:
        """None if it is not running."""
        return None if self._since is None else asyncio.get_running_loop().time() - self._since


class IdentitySearch:
    """Queries gossip until it responds, or until the process can do without it. ``file`` is None without a data directory."""

    def __init__(self, loaded: Loaded, wiring: Wiring, file: Path | None) -> None:
        self.setup = setup_of(loaded)
        self.gossip = GossipClient(wiring.unaddressed("gossip"))
        self.wrong = Stopwatch()
        """Runs since ``-gossip`` first led to an unexpected node."""
        self._loaded = loaded
        self._settings = loaded.settings
        self._wiring = wiring
        self._file = file
        self._last: NodeFacts | None = None
        """The facts of the previous run, if they are known."""
        self._refused = Stopwatch()
        """Runs since another process first had the sole role."""
        self._free = Stopwatch()
        """Runs while no other process has it."""
        self._has_older_log = False
        """As ``has_older_log`` at the first refusal."""
        self._has_missed_gossip = False

    async def find(self, configured: Callable[[], Identity]) -> Found:
        """``configured`` returns the identity by the settings alone. Raises ``RostraError`` if the settings or the data directory belong
        to another node than gossip does."""
        clock = asyncio.get_running_loop().time
        began, warned_at = clock(), -math.inf
        self._last = None if self._file is None else await on_disk(stored_facts, self._file)
        catch_up = None
        if self._settings.admission.is_apart:
            from rostra.agent.admission.catch_up import CatchUp

            catch_up = CatchUp(self._settings, self._wiring.certificates, self.gossip)
        while True:
            try:
                told, decision = await self.ask()
                if decision is not Start.ACCEPT or await self._is_role_free(told):
                    break
                self._wiring.reconnect("gossip")
                await asyncio.sleep(ANSWER_S)
                continue
            except RostraError as error:
                self._has_missed_gossip = True
                self._free.reset()
                has_responded = isinstance(error, StaleName)
                about = {"at": ", ".join(self._settings.roles.gossip), "reason": unquote(str(error))}
            may_start = rules.may_start_without_gossip(clock() - began, self.wrong.elapsed_s, was_refused=self._was_refused)
            if may_start and (found := await self._without_gossip(configured)) is not None:
                log.warning("gossip does not answer: this process starts without it", extra={**about, "node": found.facts.identity.name})
                return found
            if catch_up is not None and clock() - began >= rules.WAIT_S:
                await catch_up.after_failure()
            if clock() - warned_at >= WARN_S:
                warned_at = clock()
                level = logging.INFO if warned_at - began < WARN_S else logging.WARNING  # gossip may only be slow to start
                advice = CHECK_NAME if has_responded else advice_to_reach("gossip", self._settings, self._loaded.given) or START_GOSSIP
                fields = {"advice": advice} if self._settings.roles.dev_dir else {**about, "advice": advice}
                log.log(level, "waiting for gossip", extra=fields)
            await asyncio.sleep(AGAIN_S)
        if decision is not Start.ACCEPT:
            raise RostraError(f"{self._refusal(decision, told)} (-gossip {self._settings.roles.gossip[0]} leads to {described(told)})")
        return Found(told, is_confirmed=True)

    async def ask(self) -> tuple[NodeFacts, Start]:
        """Returns gossip's facts, and the decision on them. Raises ``RostraError`` if it does not respond, or its name may be stale."""
        try:
            status = await self.gossip.get_status(ANSWER_S, without_pools=True)
        except Unsupported:  # the name leads to another role
            self._wiring.reconnect("gossip")
            raise
        told = NodeFacts(status.identity, cluster=status.pinned_cluster, joined_cluster=status.joined_cluster, seen_at_s=time.time())
        survey = None if self._last is None else await self.survey(self._last, told)
        decision = rules.at_start(self.setup, self._last, told, self.wrong.elapsed_s or 0, survey)
        if decision is Start.RESOLVE_AGAIN:
            self.wrong.start()
            self._wiring.reconnect("gossip")
            raise StaleName(f"the name leads to {described(told)}")
        return replace(told, enforces=await self._does_only_gossip_enforce(told.identity)), decision

    async def survey(self, known: NodeFacts, told: NodeFacts) -> Survey | None:
        """Returns None unless gossip is a namesake that lists its processes."""
        if not rules.is_namesake(self.setup, known, told) or (listed := await self._list_processes()) is None:
            return None
        unseen_for_s = time.time() - known.seen_at_s
        return Survey(
            taken_roles=frozenset(role for each in listed.processes if each.pinned_cluster != known.cluster for role in each.roles),
            is_source_in_cluster=await self._is_source_in(told.cluster),
            new_for_s=listed.new_for_ms / 1000 if listed.HasField("new_for_ms") else None,
            unseen_for_s=unseen_for_s,
        )

    async def _list_processes(self) -> GetListResponse | None:
        """Returns None if gossip is older than 0.11, or does not take this process for one of its node."""
        stub = ProcessServiceStub(self._wiring.unaddressed("gossip"))
        try:
            listed: GetListResponse = await answer_of(stub.GetList(GetListRequest(), timeout=ANSWER_S))
        except (Unsupported, PermissionDenied):
            return None
        return listed

    async def _is_source_in(self, cluster: str) -> bool:
        source = "consensus" if self._settings.roles.observer else "catalog"
        for address in self._wiring.addresses(source):
            channel = AddressedChannel(self._wiring.channel_at(source, address), lambda: cluster)
            with contextlib.suppress(RostraError):  # a service of another cluster refuses the call
                await answer_of(is_serving(channel, timeout_s=ANSWER_S))
                return True
        return False

    @property
    def _was_refused(self) -> bool:
        return self._refused.elapsed_s is not None

    async def _does_only_gossip_enforce(self, identity: Identity) -> bool:
        if self._settings.acl.enabled:
            return False
        try:
            members, _ = await self.gossip.list_members(name=identity.name)
        except PermissionDenied:
            return True
        return any(each.name == identity.name and enforces(each.tags) for each in members)

    async def _is_role_free(self, told: NodeFacts) -> bool:
        if not (roles := SOLE_ROLES.intersection(self._settings.roles.run)):
            return True
        yields = rules.may_have_predecessor(self._last, told, was_refused=self._was_refused, has_missed_gossip=self._has_missed_gossip)
        process = NodeProcess(id=SUCCESSOR if yields else "first", roles=roles, version=VERSION, host=gethostname())
        try:
            await require_role(self._wiring.unaddressed("gossip"), process)
        except Conflict as error:
            if not self._was_refused:
                log.warning("waiting for the predecessor to stop", extra={"reason": error})
                if not self._settings.etcd.is_on and (listed := await self._list_processes()) is not None:
                    self._has_older_log = rules.has_older_log(self._last, [each.id for each in listed.processes])
            self._refused.start()
            self._free.reset()
            return False
        is_news = self._free.elapsed_s is None
        self._free.start()
        free_for_s = self._free.elapsed_s or 0
        may_take = rules.may_take_free_role((self._refused.elapsed_s or 0) - free_for_s, free_for_s, has_older_log=self._has_older_log)
        if is_news and not may_take:
            about = {"seconds": rules.RESTART_S, "advice": "to take over now, restart this process"}
            log.warning("the other process has stopped: this one has older data, and waits for its return", extra=about)
        return may_take

    def _refusal(self, decision: Start, told: NodeFacts) -> str:
        if decision is Start.REFUSE_DIRECTORY:
            assert self._last is not None
            has_other_log = self._last.has_log and rules.is_namesake(self.setup, self._last, told)
            way_out = TO_ACCEPT_LOG if has_other_log else f"To move the directory to that node, delete {self._file}"
            return f"the data directory belongs to {described(self._last)}. {OWN_DIRECTORY}, and that -gossip is right. {way_out}"
        key = rules.contradicted_key(self.setup, told.identity)
        if key == "node_id" and self.setup.has_node_key:
            return "gossip has another key: give each process of the server the same -node-key-file, and this one an empty directory"
        mine, theirs = self.setup.configured[key], rules.values_by_key(told.identity)[key]
        return f"{key} is configured as {mine!r}, but gossip reports {theirs!r} for this node"

    async def _without_gossip(self, configured: Callable[[], Identity]) -> Found | None:
        stored = None if self._file is None else await on_disk(usable_facts, self._file, self._settings)
        if stored is not None and not rules.contradicted_key(self.setup, stored.identity):
            return Found(stored)
        # DNS and the gateway write nothing in the node's name, so any identity serves. Only gossip knows if the API has set their tokens.
        if WITHOUT_DOOR.issuperset(self._settings.roles.run) and "upstreams.catalog" in self._loaded.given and self._has_token():
            with contextlib.suppress(RostraError):
                if await answer_of(is_serving(self._wiring.channel("catalog"), timeout_s=ANSWER_S)):
                    return Found(NodeFacts(configured(), enforces=not self._settings.acl.enabled), is_provisional=True)
        return None

    def _has_token(self) -> bool:
        acl = self._settings.acl
        return not acl.enabled or bool(acl.tokens.default or (acl.tokens.dns and self._settings.roles.run == ("dns",)))


def setup_of(loaded: Loaded) -> Setup:
    settings = loaded.settings
    gossip, own = settings.roles.gossip[0], settings.identity
    values = {"node_name": own.node_name, "node_id": own.node_id, "datacenter": own.datacenter}
    return Setup(
        gossip=Address.SOCKET if gossip.startswith(UNIX) else Address.NAME if host_name(gossip) else Address.IP,
        roles=frozenset(listed_roles(settings.roles.run, is_observer=settings.roles.observer)),
        configured={key: value for key, value in values.items() if key in loaded.given},
        has_sole_role=not SOLE_ROLES.isdisjoint(settings.roles.run),
        has_node_key=bool(settings.admission.node_key),
        derives_id=derives_id(settings),
        has_log_in_memory=settings.dev and "consensus" in settings.roles.run,
    )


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


def described(facts: NodeFacts) -> str:
    return describe_node(facts.identity, facts.cluster)
