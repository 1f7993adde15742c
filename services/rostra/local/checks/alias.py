"""Alias check: has the worst status of the checks of another node or service."""

from collections.abc import Iterable, Sequence

from rostra.common.model.catalog import Check, HealthStatus, Node, Service
from rostra.local.checks.outcome import Outcome, critical, passing


def remote_alias_outcome(node: str, service_id: str, records: Sequence[object]) -> Outcome:
    """Returns the outcome for an alias of another node. ``records`` are what the check's token may read of that node, so a hidden node
    looks like a missing one."""
    if not service_id and not any(isinstance(record, Node) for record in records):
        return critical(f"Node {node} could not be found, or the token of this check may not read it")
    exists = any(isinstance(record, Service) and record.id == service_id for record in records)
    return alias_outcome(node, service_id, exists=exists, checks=[record for record in records if isinstance(record, Check)])


def alias_outcome(node: str, service_id: str, *, exists: bool, checks: Iterable[Check]) -> Outcome:
    """Returns the outcome for an alias of ``service_id`` on ``node``, or of the node itself if ``service_id`` is empty. ``exists``: whether
    the service exists. ``checks``: all checks of that node except the alias itself. Node-level checks count for services too."""
    if service_id and not exists:
        return critical(f"Service {service_id} could not be found on node {node}")
    owners = ("", service_id.lower())  # the catalog ignores case
    relevant = sorted((check for check in checks if check.service_id.lower() in owners), key=lambda check: check.check_id)
    if not relevant:
        return passing("No checks found.")
    worst = max(relevant, key=lambda check: check.status.severity)
    if worst.status is HealthStatus.PASSING:
        return passing("All checks passing.")
    return Outcome(worst.status, f'Aliased check "{worst.name}" failing: {worst.output}')
