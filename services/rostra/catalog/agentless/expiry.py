"""Acts on the expired timers of virtual nodes, which hold the services of applications that have no agent.

The leader marks a TTL check critical when its heartbeats stop, removes an instance that has been critical for too long, and removes an
empty node. ``SessionExpiry`` calls ``step`` with a clock that stops during an outage, so an outage expires nothing.

Applications send their heartbeats to a *gateway replica*, a gateway process without an agent. A timer's key is (node, check ID); a node's
own timer has an empty check ID.
"""

import asyncio
import logging
from collections.abc import Callable, Sequence
from functools import partial
from itertools import islice
from typing import Final

from msgspec.structs import replace

from rostra.catalog import metrics
from rostra.catalog.agentless.node_view import NodeView
from rostra.catalog.agentless.plans import Plan
from rostra.catalog.agentless.timers import GRACE_S, STEP, SWEEP_S, TTL_FACTOR, VirtualTimers
from rostra.catalog.agentless.writes import WHOLE_NODE, OrderedWrites
from rostra.catalog.cluster.presence import ReplicaPresence
from rostra.catalog.core.results import CommandOutcome
from rostra.catalog.store.store import Store
from rostra.catalog.store.tables import Key
from rostra.common.agent_api.rules import expired_output
from rostra.common.model.authors import LEADER
from rostra.common.model.catalog import Check, Deregistration, HealthStatus, Node, Registration, Service
from rostra.common.model.changes import Command
from rostra.common.model.keys import CatalogVerb, CheckOperation, ServiceOperation, Transaction
from rostra.common.model.virtual_nodes import REPORT_S, with_id

log = logging.getLogger("rostra.catalog")

MAX_WRITES: Final = 64
"""Maximum number of pending writes, so that a mass expiry neither stalls the event loop nor crowds out clients."""
PAUSE_S: Final = 0.05
"""Timers that are due within this time are handled together."""
RETRY_S: Final = 1.0


class VirtualExpiry:
    """Proposes a write for each expired timer. Implements ``LeaderTimers``.

    ``presence`` tracks the gateway replicas, which relay the applications' heartbeats to the leader. ``has_ended`` returns whether the
    token with an accessor ID was deleted or has expired.
    """

    def __init__(self, timers: VirtualTimers, writes: OrderedWrites, presence: ReplicaPresence, has_ended: Callable[[str], bool]) -> None:
        self._has_ended = has_ended
        self._presence = presence
        self._timers = timers
        self._writes = writes
        self._pending = 0

    def restart(self) -> None:
        self._timers.restart()
        self._presence.restart()

    def is_behind(self) -> bool:
        """Whether heartbeats currently reach the leader late."""
        return self._presence.health(asyncio.get_running_loop().time()).delay_ms > 0

    def step(self, store: Store, term: int, now: float) -> float | None:
        """Handles a batch of due timers. Returns the time of the next step, or None if there are no virtual nodes."""
        self._presence.observe(asyncio.get_running_loop().time())
        has_more = self._timers.follow(store, now)
        due = islice(self._timers.queue.due(now), STEP)
        while self._pending < MAX_WRITES and (key := next(due, None)) is not None:
            check = self._timers.refresh(store, key, now)
            if not key[1]:
                self._sweep_node(store, key[0], term)
            elif check is not None and key not in self._timers.queue:  # a check that is queued again has just changed
                self._expire(store, key, check, term, now)
        if has_more:
            return now
        return max(self._timers.queue.next_deadline or now + SWEEP_S, now + PAUSE_S) if store.virtual.nodes else None

    def _expire(self, store: Store, key: Key, check: Check, term: int, now: float) -> None:
        """Marks an expired check critical. If it is already critical, removes its instance."""
        is_critical = check.status is HealthStatus.CRITICAL
        if is_critical and not (check.service_id and check.definition.deregister_critical_service_after_s > 0):
            return
        heartbeat_s = check.definition.ttl_s * TTL_FACTOR + GRACE_S
        # Postpone the removal until a replica has been connected for long enough that a living application could have sent a heartbeat.
        if is_critical and not self._presence.is_connected(asyncio.get_running_loop().time(), for_s=heartbeat_s):
            self._timers.queue.set(key, now + REPORT_S)
            return
        self._timers.queue.set(key, now + RETRY_S)  # a heartbeat or the applied write replaces this
        ids = (check.check_id, check.service_id)
        if self._writes.blocker(key[0], ids) is not None:
            return
        if is_critical:
            removal = ServiceOperation(CatalogVerb.DELETE, check.node, Service(check.service_id, check.service_name))
            command = Transaction((CheckOperation(CatalogVerb.DELETE_CAS, check), removal))
        else:
            output = expired_output(self._timers.with_output(check).output, is_token_gone=self._has_ended(self._timers.renewed_by(check)))
            command = result_command(check, HealthStatus.CRITICAL, output)
        self._write(store, key[0], ids, command, term, partial(_log_expiry, check, self._presence))

    def _sweep_node(self, store: Store, node: str, term: int) -> None:
        """Removes the node if it is empty. Otherwise assigns an ID if it has none, as in old stored data."""
        usage, stored = store.virtual.nodes.get(node), store.nodes.get(node)
        if usage is None or stored is None:
            return
        if not (usage.instances or store.sessions.count_on(node) or self._writes.is_in_use(node)):
            report = partial(log.debug, "empty virtual node removed", extra={"node": node})
            self._write(store, node, (WHOLE_NODE,), Deregistration(node), term, report)
        elif not stored.id and self._writes.blocker(node, ()) is None:
            report = partial(log.debug, "assigned an ID to a virtual node", extra={"node": node})
            self._write(store, node, (WHOLE_NODE,), Registration(with_id(stored)), term, report)

    def _write(self, store: Store, node: str, ids: Sequence[str], command: Command, term: int, on_success: Callable[[], None]) -> None:
        def finish(done: asyncio.Future[CommandOutcome]) -> None:
            self._pending -= 1
            if done.result().error is None:
                on_success()

        self._pending += 1
        self._writes.start(NodeView(store, Node(node, "")), ids, Plan(command), term=term, author=LEADER).add_done_callback(finish)


def result_command(check: Check, status: HealthStatus, output: str) -> Transaction:
    """Returns a command that sets the result of a stored check, unless the check has changed since."""
    return Transaction((CheckOperation(CatalogVerb.CAS, replace(check, status=status, output=output)),))


def _log_expiry(check: Check, presence: ReplicaPresence) -> None:
    fields = {"node": check.node, "service": check.service_id, "check": check.check_id}
    if check.status is HealthStatus.CRITICAL:
        metrics.AGENTLESS_REMOVED.inc()
        log.info("instance deregistered: critical for too long", extra=fields)
    else:
        metrics.AGENTLESS_EXPIRED.inc()
        presence.note_expiry(asyncio.get_running_loop().time())
        log.info("check expired: no heartbeat", extra=fields)
