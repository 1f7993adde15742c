"""Preserves a check's result when the check is registered again unchanged. Pure.

This concerns checks that a runner executes: an agent that runs checks for external nodes. Without it, each registration would reset the
check to critical.

The command is changed before it is proposed, so servers of every version apply the same thing. If this server's state is behind, the
command brings back an older status, and the runner then runs the check again immediately.
"""

from msgspec.structs import replace

from rostra.catalog.core.assignments import Assignments
from rostra.catalog.store.store import Store, fold
from rostra.common.access.caller import unrestricted
from rostra.common.model.catalog import Check, HealthStatus, Registration
from rostra.common.model.runners import RUNNER_SERVICE, is_marked_external


def with_kept_results(registration: Registration, store: Store) -> Registration:
    """Returns the registration with the current status and output filled into each check that has a runner and no result of its own."""
    key = fold(registration.node.name)
    node = store.nodes.get(key) if registration.skip_node_update else registration.node
    if node is None or not is_marked_external(node) or not store.has_instances(RUNNER_SERVICE):
        return registration
    assignments = Assignments(store, unrestricted())

    def with_result(check: Check) -> Check:
        old = store.checks.get((key, fold(check.check_id or check.name)))
        has_result = check.status is not HealthStatus.CRITICAL or check.output
        if has_result or old is None or (old.service_id, old.definition) != (check.service_id, check.definition):
            return check
        return replace(check, status=old.status, output=old.output) if assignments.of(node, old).runner else check

    return replace(registration, checks=tuple(map(with_result, registration.checks)))
