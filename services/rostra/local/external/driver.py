"""Runs the health checks of external nodes: nodes in the catalog that have no agent.

A *runner* is an agent that is configured for this. Runners register a service to find each other. The healthy runners of a *group* divide
its external nodes among them; the nodes of one runner are its *share*. This module watches the list of nodes, the runners' service, and
each node in its share.

A *virtual node* is a node without an agent that holds the services which applications register themselves. An *early run* is a run of a
check before its regular time.
"""

import asyncio
import logging
import random
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final

from msgspec import Struct
from prometheus_client import Gauge

from rostra.common.loop.time_slices import in_slices
from rostra.common.model.catalog import SERF_HEALTH, Check, HealthStatus, Node, Service, ServiceInstance
from rostra.common.model.consistency import Consistency
from rostra.common.model.runners import NOT_RUN, RUNNER_CHECK, RUNNER_CHECK_NAME, RUNNER_SERVICE, RUNNERS
from rostra.common.model.topics import NODES, Topic, TopicKind, node_key
from rostra.common.model.virtual_nodes import is_virtual
from rostra.common.role_clients.console import ConsoleClient
from rostra.common.rpc.caller import acting_for
from rostra.common.telemetry import troubles
from rostra.errors import RostraError, UnknownToken
from rostra.local.checks.dialing import Dialer, is_this_host
from rostra.local.checks.outcome import Outcome
from rostra.local.core import CHECK_OUTPUT_MAX_SIZE
from rostra.local.early_runs import EarlyRunSchedule
from rostra.local.external.core import ExternalState
from rostra.local.external.reporter import Reporter
from rostra.local.external.rules import AllowList, needs_runner
from rostra.local.external.share import ChangedNodes, Share
from rostra.local.runs import CheckRuns
from rostra.local.sources.feed import Group, Receiver, printable, stated_check
from rostra.v1.console_pb2 import ListInstancesRequest, Window
from rostra.views.reader import Reader, Reading, Writer
from rostra.views.view import View

log = logging.getLogger("rostra.local")

WATCH_S: Final = 60.0
"""A watch is restarted after this time, with the agent's current token."""
TICK_S: Final = 1.0
MAX_NODES: Final = 10_000
"""Maximum number of nodes for one runner. Each is a subscription on the stream to the server, which DNS and the gateway also need."""

_NODES = Gauge("rostra_local_external_nodes", "External nodes that belong to this runner")
_CHECKS = Gauge("rostra_local_external_checks", "Checks of this runner's external nodes: run, refused or left_out", ["state"])


class RunnerSettings(Struct, frozen=True):
    """``node`` is the name of the runner's own node. ``token`` returns the secret for all its reads and writes. ``allow`` lists the
    addresses that checks may connect to."""

    node: str
    group: str
    allow: Sequence[str]
    token: Callable[[], str]
    own_token: str = ""
    """``external_checks.token``. If it is empty, the agent's current token registers the runner's service."""


class ExternalDriver:
    """The main loop of a runner. It implements ``Source``, the interface by which Docker and others deliver services to the local role,
    only to register the runner's own service."""

    name = "external-checks"

    def __init__(
        self, settings: RunnerSettings, state: ExternalState, reader: Reader, writer: Writer, servers: ConsoleClient, rng: random.Random
    ) -> None:
        self.state = state
        self._settings = settings
        self._reader = reader
        self._servers = servers
        self._reporter = Reporter(state, writer, servers, settings.token, self._confirm_share)
        self._schedule = EarlyRunSchedule(rng)
        self._runs = CheckRuns(
            settings.node,
            reader,
            rng,
            on_result=self._on_result,
            on_alias_result=self._on_result,
            on_refused=lambda key, reason: state.refuse(key, printable(reason), _now()),
            dialer=Dialer(permits=AllowList(settings.allow).permits),
            schedule=self._schedule,
        )
        self._share = Share(settings.node, settings.group, ())
        self._is_share_applied = asyncio.Event()
        self._watches: dict[str, asyncio.Task[None]] = {}
        self._is_session_owned: dict[str, tuple[int, bool]] = {}
        """By node: its modify index, and whether an application's session owned it then."""
        self._nodes_left_out: OrderedDict[str, None] = OrderedDict()
        """The nodes of the share that are not watched because of ``MAX_NODES``, oldest first."""
        self._changed_nodes = ChangedNodes()
        self._hosts: dict[str, dict[str, str]] = {}
        """By virtual node (see ``is_virtual``) and lowercase service ID: the host of an instance."""
        self._is_token_unknown = False
        self._are_runners_hidden = False
        """Whether the token cannot see the runners' service in full, not even this runner's own instance."""

    @property
    def token(self) -> str:
        return self._settings.own_token

    async def run(self, receiver: Receiver) -> None:
        """Runs until it is cancelled."""
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._runs.run(), name="external: checks")
                group.create_task(self._reporter.write_results(), name="external: results")
                group.create_task(self._reporter.remove_services(), name="external: removals")
                group.create_task(self._watch((RUNNERS, NODES), partial(self._apply_share, group)), name="external: share")
                while True:
                    receiver.deliver([self._own_service()])
                    if self._share.has_failed_check and not self._is_token_unknown:
                        # the leader may have failed this check after this runner's last sync, because of the gossip tag no_server
                        receiver.resend(RUNNER_CHECK)
                    self._report()
                    await asyncio.sleep(TICK_S)
        finally:
            self._drop_all()

    async def _watch(self, topics: Sequence[Topic], on_change: Callable[[Reading], Awaitable[None]]) -> None:
        """Calls ``on_change`` once initially and after each change of the topics. While no server responds, everything stays as it is."""
        seen: object = None
        while True:
            try:
                with acting_for(self._settings.token()):
                    reading = await self._reader.wait(topics, Consistency.STALE, partial(_differs, seen), timeout_s=WATCH_S)
                    seen = _version(reading)
                    await on_change(reading)
            except RostraError as error:
                log.debug("failed to read external nodes", extra={"reason": error})
                if isinstance(error, UnknownToken) and RUNNERS in topics:
                    self._is_token_unknown = True
                    self._drop_all()
                seen = None
                await asyncio.sleep(TICK_S)

    async def _apply_share(self, group: asyncio.TaskGroup, reading: Reading) -> None:
        runners, nodes = reading.views
        before, share = self._share, self._compute_share(runners)
        self._is_token_unknown = False
        self._are_runners_hidden = runners.hides and not share.is_listed
        changed = self._changed_nodes.take(nodes)
        if changed is None or (share.groups, share.gossip_index) != (before.groups, before.gossip_index):
            changed = {*self._watches, *self._nodes_left_out, *(entry.key for entry in nodes.entries())}
        # ``gossip_index`` changes when gossip declares this runner failed, even if it has recovered since. Such a runner was probably
        # partitioned from its nodes too. Its results from that time say nothing about them.
        was_failed = share.gossip_index != before.gossip_index
        async for node in in_slices(sorted(changed)):
            entry = nodes.get(node)
            is_own = entry is not None and isinstance(entry.value, Node) and share.has(entry.value)
            self._nodes_left_out.pop(node, None)
            if node in self._watches and (was_failed or not is_own):
                self._drop(node)
            if is_own and node not in self._watches:
                self._nodes_left_out[node] = None
        async for _ in in_slices(range(min(len(self._nodes_left_out), MAX_NODES - len(self._watches)))):
            node = self._nodes_left_out.popitem(last=False)[0]
            self._watches[node] = group.create_task(self._watch_node(node), name="external: node")
        if share.groups != before.groups:
            log.info("runners changed", extra={"passing": len(share.groups[self._settings.group]), "nodes": len(self._watches)})
        self._share = share
        self._is_share_applied.set()

    async def _confirm_share(self) -> None:
        """Waits until the current share matches a list of runners that the leader has just confirmed."""
        while True:
            with acting_for(self._settings.token()):
                share = self._compute_share((await self._reader.read((RUNNERS,), Consistency.DEFAULT)).views[0])
            if (share.groups, share.gossip_index) == (self._share.groups, self._share.gossip_index):
                return
            self._is_share_applied.clear()
            await self._is_share_applied.wait()

    def _compute_share(self, runners: View) -> Share:
        return Share(self._settings.node, self._settings.group, [each for each in runners.values() if isinstance(each, ServiceInstance)])

    async def _watch_node(self, name: str) -> None:
        await self._watch((Topic(TopicKind.NODE, name),), partial(self._apply_node, name))

    async def _apply_node(self, name: str, reading: Reading) -> None:
        values = reading.views[0].values()
        node = next((each for each in values if isinstance(each, Node)), None)
        checks = [each for each in values if isinstance(each, Check)]
        # A node with a ``serfHealth`` check has an agent, so it is not external.
        is_wanted = any(needs_runner(each.definition) for each in checks) and all(each.check_id != SERF_HEALTH for each in checks)
        self._hosts.pop(name, None)
        if node is not None and is_wanted and is_virtual(node):
            self._hosts[name] = {each.id.lower(): node.address or each.address for each in values if isinstance(each, Service)}
        self._set_checks(name, checks if node is not None and is_wanted and not await self._is_owned_by_session(name, node) else ())

    async def _is_owned_by_session(self, name: str, node: Node) -> bool:
        """Whether the node belongs to an application's session. Queries a server, because the runner's token may not be able to read
        sessions. Such a node always has an ID."""
        if not node.id or is_virtual(node):
            return False
        if name not in self._is_session_owned or self._is_session_owned[name][0] != node.modify_index:
            response = await self._servers.list_instances(ListInstancesRequest(node=name, window=Window(limit=1)))
            self._is_session_owned[name] = node.modify_index, response.of_program
        return self._is_session_owned[name][1]

    def _set_checks(self, node: str, checks: Sequence[Check]) -> None:
        for key, check in self.state.set_node(node, checks, _now()):
            self._runs.update(key, check, CHECK_OUTPUT_MAX_SIZE, is_for_other_host=check is not None and self._is_for_other_host(check))
            if check is not None:  # its last run at another runner may be a whole interval ago
                self._schedule.request_early_run(key, _now(), is_urgent=not check.output or check.output.startswith(NOT_RUN))
        while self.state.overwritten:
            self._schedule.request_early_run(self.state.overwritten.pop(), _now(), is_urgent=True)
            self._runs.wake()

    def _is_for_other_host(self, check: Check) -> bool:
        """Whether the check's loopback addresses refer to another host. An application that registers itself means its own loopback. An
        operator who registers an external node can only mean the runner's."""
        host = self._hosts.get(node_key(check.node), {}).get(check.service_id.lower())
        return host is not None and not is_this_host(host)

    def _drop(self, node: str) -> None:
        self._watches.pop(node).cancel()
        self._is_session_owned.pop(node, None)
        self._hosts.pop(node, None)
        self._set_checks(node, ())

    def _drop_all(self) -> None:
        self._changed_nodes.reset()
        for node in list(self._watches):
            self._drop(node)

    def _on_result(self, key: str, outcome: Outcome) -> None:
        self.state.record_result(key, outcome.status, outcome.output, _now())
        if self.state.checks[key].has_new_status:
            self._reporter.wake()

    def _own_service(self) -> Group:
        """Returns the runner's own service. Its check fails if the runner's token is gone, so that other runners take over its nodes."""
        status, output = HealthStatus.PASSING, "This agent runs checks of external nodes."
        if self._is_token_unknown:
            status, output = HealthStatus.CRITICAL, "external_checks.token does not exist."
        service = Service(RUNNER_SERVICE, RUNNER_SERVICE, tags=(self._settings.group,) if self._settings.group else ())
        return Group("external_checks", [(service, [stated_check(RUNNER_CHECK, RUNNER_CHECK_NAME, status, output)])])

    def _report(self) -> None:
        checks, left_out = self.state.checks.values(), len(self.state.left_out)
        not_run = sum(each.is_refused for each in checks)
        _NODES.set(len(self._watches))
        _CHECKS.labels("run").set(len(checks) - not_run)
        _CHECKS.labels("refused").set(not_run - left_out)
        _CHECKS.labels("left_out").set(left_out)
        if left_out or self._nodes_left_out:
            troubles.report("runner_full", f"Checks skipped: {left_out:,}. Nodes skipped: {len(self._nodes_left_out):,}.")
        else:
            troubles.clear("runner_full")
        if self._is_token_unknown:
            troubles.report("runner_refused", "Its token does not exist.")
        elif unwritten := next((each for each in checks if each.write_error), None):
            troubles.report("runner_refused", f"{printable(unwritten.write_error)}.", about=unwritten.stored.node)
        elif self._are_runners_hidden:
            troubles.report("runner_refused", "Its token lacks permission to read the runners, so it cannot share the work with them.")
        else:
            troubles.clear("runner_refused")


def _now() -> float:
    return asyncio.get_running_loop().time()


def _version(reading: Reading) -> object:
    """Returns a value that changes with the views. It includes the snapshot number, which rises with each reload of a view, because new
    permissions or a restore bring a new snapshot whose index may be the same."""
    return [(view.snapshot_number, view.index, view.hides) for view in reading.views]


def _differs(seen: object, reading: Reading) -> bool:
    return _version(reading) != seen
