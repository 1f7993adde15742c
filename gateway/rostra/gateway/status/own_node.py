"""Produces the verdicts of ``rostra status`` about what the catalog shows for this node. Does no I/O.

The node's own processes may notice nothing. For example, the other members declare it failed long before its gossip gives up on them.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from rostra.common.model.catalog import (
    NODE_MAINTENANCE,
    OUTDATED_CHECK,
    SERF_HEALTH,
    SERVICE_MAINTENANCE,
    UNCHECKED_OUTPUT,
    Check,
    HealthStatus,
    Service,
)
from rostra.common.model.processes import LOST_LOCAL, misses_local
from rostra.gateway.status.troubles import some_names
from rostra.gateway.status.verdicts import State, Verdict

MAINTENANCE: Final = "maintenance"
MAX_REASON_CHARACTERS: Final = 200
FAILED: Final = Verdict(
    State.CRITICAL,
    "The servers have marked this node as failed, so its services are not in DNS.",
    "Check that gossip is running, and that its port (by default 8301) is open for UDP and TCP, in both directions.",
)
OUTDATED: Final = Verdict(
    State.CRITICAL,
    "The servers do not trust this node's check results, so its services are not in DNS.",
    "Make sure that its local role runs and reaches a server. The services return when it has sent new results.",
)
MISSING_LOCAL: Final = Verdict(State.CRITICAL, "local has not reported, but the catalog has services or checks that need it.", LOST_LOCAL)


def own_node_verdicts(entries: Iterable[object], tags: Mapping[str, str]) -> dict[str, Verdict]:
    """Returns the problems and the maintenance by subject.

    ``entries`` are those of this node in the catalog, and ``tags`` those of its gossip member.
    """
    entries = list(entries)
    checks = [each for each in entries if isinstance(each, Check)]
    failing = {each.check_id: each.output for each in checks if each.status is HealthStatus.CRITICAL}
    is_unchecked = failing.get(SERF_HEALTH) == UNCHECKED_OUTPUT
    found = {}
    if SERF_HEALTH in failing and not is_unchecked:
        found["network"] = FAILED
    if misses_local(tags, (each for each in entries if isinstance(each, Service)), checks):
        found["services"] = MISSING_LOCAL
    elif is_unchecked or OUTDATED_CHECK in failing:
        found["services"] = OUTDATED
    if text := _maintenance_text(checks):
        found[MAINTENANCE] = Verdict(State.PASSING, text)  # it is planned, so scripts that wait for a healthy node must not fail
    return found


def _maintenance_text(checks: Sequence[Check]) -> str:
    """Describes what is in maintenance on the node, or returns an empty string."""
    sentences = []
    if of_node := next((each for each in checks if each.check_id == NODE_MAINTENANCE), None):
        reason = " ".join(of_node.notes.split())[:MAX_REASON_CHARACTERS]
        sentences.append(f'This node is in maintenance, so its services are not in DNS. Reason: "{reason}".')
        sentences.append("To end it: rostra maint -disable.")
    if instances := [each.service_id for each in checks if each.check_id.startswith(SERVICE_MAINTENANCE)]:
        sentences.append(f"Instances in maintenance: {some_names(instances)}. rostra maint shows the reasons.")
    return " ".join(sentences)
