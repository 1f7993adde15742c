"""Determines which runner executes a check that is defined in the catalog, or why none does. Pure.

A runner is an agent that runs checks for nodes without an agent. The console and the status report show the result.
"""

from functools import cached_property
from typing import Final

from msgspec import Struct

from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.visibility import sees_service
from rostra.common.access.caller import Caller
from rostra.common.model.catalog import SERF_HEALTH, Check, Node
from rostra.common.model.check_kinds import CHECK_KINDS, NO_DEFINITION
from rostra.common.model.runners import NOT_RUN, RUN_KINDS, RUNNER_SERVICE, Groups, group_of, is_marked_external, passing_runners, runner_of
from rostra.common.model.virtual_nodes import LOOPBACK, NO_RUNNER, is_virtual

MAX_REASON: Final = 300


class Assignment(Struct, frozen=True):
    """A check's runner, or the reason why it is not run. Both are empty for an agent's own check, and if the caller may not see the
    runner."""

    runner: str = ""
    not_run_reason: str = ""


class Assignments:
    """Finds the runners of checks. It caches the list of runners, so use it for only one response."""

    def __init__(self, store: Store, caller: Caller) -> None:
        self._store = store
        self._caller = caller

    def of(self, node: Node, check: Check) -> Assignment:
        """Returns the check's assignment.

        Agents do not publish the definitions of their own checks, so only a runner can execute a definition that is in the catalog.
        """
        definition = check.definition
        if definition is NO_DEFINITION or not any(getattr(definition, kind.field) for kind in CHECK_KINDS):
            return Assignment()
        if definition.ttl_s and is_virtual(node):  # the leader runs its timer
            return Assignment()
        if reason := self._why_unassigned(node, check):
            return Assignment(not_run_reason=reason)
        runner = runner_of(node, self._groups)
        return Assignment(runner if sees_service(self._caller, runner, RUNNER_SERVICE) else "", _refusal_in_output(check))

    def why_not_run(self, node: Node, check: Check) -> str:
        """Returns why a check with a definition is not run, or an empty string if it is. Cheaper than ``of``, which also finds the
        runner."""
        return self._why_unassigned(node, check) or _refusal_in_output(check)

    def _why_unassigned(self, node: Node, check: Check) -> str:
        if not any(getattr(check.definition, field) for field in RUN_KINDS):
            return "runners do not support this type of check"
        if (fold(node.name), fold(SERF_HEALTH)) in self._store.checks:
            return "its node has an agent, so register it there"
        if is_owned_by_session(self._store, node):
            return "its node belongs to an application that registered over gRPC"
        if not is_marked_external(node):
            return "its node lacks the metadata external-node=true"
        if _refusal_in_output(check) == LOOPBACK:  # a runner would not help
            return LOOPBACK
        if not self._groups.get(group := group_of(node)):
            if is_virtual(node) and not group:
                return NO_RUNNER.removeprefix(NOT_RUN)
            return f'the group "{group}" has no passing runner' if group else "there is no passing runner"
        return ""

    @cached_property
    def _groups(self) -> Groups:
        return passing_runners(self._store.instances(RUNNER_SERVICE))


def _refusal_in_output(check: Check) -> str:
    return check.output.removeprefix(NOT_RUN)[:MAX_REASON] if check.output.startswith(NOT_RUN) else ""


def is_owned_by_session(store: Store, node: Node) -> bool:
    """Whether an application's session owns the node. Such a session has the same ID as its node."""
    session = store.sessions.get(fold(node.id))
    return session is not None and session.owns_node
