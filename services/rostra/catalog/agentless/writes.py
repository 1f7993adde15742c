"""Orders the leader's writes to virtual nodes, which hold the services of applications that have no agent.

The leader plans each write from the store, so no other write to the same instance may be pending. A write therefore locks its service and
check IDs, and reserves its share of the limits, until its outcome is known, even if the client has disconnected.

A ``Plan`` is a write's command, with the number of instances and of *active checks* (HTTP, TCP and so on) that it adds. The applications
register at *gateway replicas*, gateway processes that run without an agent.
"""

import asyncio
from collections.abc import Iterable
from typing import Final

from msgspec import Struct

from rostra.catalog.agentless.node_view import NodeView
from rostra.catalog.agentless.plans import LIMIT_RETRY_S, Plan
from rostra.catalog.agentless.settings import AgentlessSettings
from rostra.catalog.core.results import CommandOutcome
from rostra.catalog.driver.command_writer import CommandWriter
from rostra.catalog.store.store import fold
from rostra.catalog.store.virtual_index import MAX_ACTIVE_CHECKS, Usage
from rostra.common.model.authors import Author
from rostra.errors import BadRequest, Busy, RostraError

WHOLE_NODE: Final = "\0"
"""The pseudo ID that is locked while a node is changed or removed. No real ID can contain this character."""


class _Pending(Struct):
    """The pending writes of one node."""

    by_id: dict[str, asyncio.Future[CommandOutcome]] = {}
    active_checks: int = 0


class OrderedWrites:
    """The pending writes of all virtual nodes. Call ``blocker``, plan the write and call ``start`` with no await in between."""

    def __init__(self, writer: CommandWriter, settings: AgentlessSettings) -> None:
        self._writer = writer
        self._settings = settings
        self._pending: dict[str, _Pending] = {}
        self._new_nodes: set[str] = set()
        """The nodes and the number of instances that pending writes will add. They already count against the limits."""
        self._new_instances = 0

    def is_in_use(self, node: str) -> bool:
        return node in self._pending

    def blocker(self, node: str, ids: Iterable[str]) -> asyncio.Future[CommandOutcome] | None:
        """Returns a pending write that has locked one of these IDs or the whole node, or None."""
        pending = self._pending.get(node)
        if pending is None:
            return None
        return next((pending.by_id[each] for each in (WHOLE_NODE, *map(fold, ids)) if each in pending.by_id), None)

    def check_limits(self, view: NodeView, plan: Plan) -> None:
        """Raises an error that names the setting if the plan would exceed a limit."""
        node, index, settings = view.node.name, view.store.virtual, self._settings
        if plan.instances:
            _require_room("agentless.max_instances", settings.max_instances, index.instances + self._new_instances)
        is_new_node = node not in index.nodes and node not in self._new_nodes
        if is_new_node or (plan.instances and not settings.max_nodes):
            _require_room("agentless.max_nodes", settings.max_nodes, len(index.nodes) + len(self._new_nodes))
        active_checks = index.nodes.get(node, Usage()).active_checks + self._pending.get(node, _Pending()).active_checks
        if plan.active_checks > 0 and active_checks + plan.active_checks > MAX_ACTIVE_CHECKS:
            advice = "use TTL checks, or set agentless.client_address on the replicas"
            raise Busy(f"the node {node} can have at most {MAX_ACTIVE_CHECKS} active checks: {advice}", retry_after_s=LIMIT_RETRY_S)

    def start(
        self, view: NodeView, ids: Iterable[str], plan: Plan, *, term: int, author: Author, request_id: bytes = b""
    ) -> asyncio.Future[CommandOutcome]:
        """Locks ``ids`` and proposes the command. Returns a future of the outcome, which includes any error. Await it with
        ``asyncio.shield``."""
        node = view.node.name
        done: asyncio.Future[CommandOutcome] = asyncio.get_running_loop().create_future()
        held = dict.fromkeys(map(fold, ids), done)
        active_checks = max(plan.active_checks, 0)
        pending = self._pending.setdefault(node, _Pending())
        pending.by_id.update(held)
        pending.active_checks += active_checks
        self._new_instances += plan.instances
        if node not in view.store.nodes:
            self._new_nodes.add(node)

        def finish(outcome: CommandOutcome) -> None:
            for each in held:
                del pending.by_id[each]
            pending.active_checks -= active_checks
            self._new_instances -= plan.instances
            if not pending.by_id:
                del self._pending[node]
            if not pending.by_id or outcome.error is None:
                self._new_nodes.discard(node)
            done.set_result(outcome)

        try:
            self._writer.start(plan.command, finish, request_id=request_id, only_in_term=term, author=author)
        except RostraError as error:
            finish(CommandOutcome(0, error))
        except Exception:
            finish(CommandOutcome(0, RostraError("the write could not be encoded")))
            raise
        return done


def _require_room(setting: str, limit: int, used: int) -> None:
    if not limit:
        raise BadRequest(f"registration at gateway replicas is disabled, because {setting} is 0: send this request to an agent")
    if used >= limit:
        raise Busy(f"the limit {setting} ({limit}) has been reached: raise it on the servers", retry_after_s=LIMIT_RETRY_S)
