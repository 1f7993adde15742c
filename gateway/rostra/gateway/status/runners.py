"""Produces the verdicts of ``rostra status`` about nodes that have no agent. Does no I/O.

A verdict is a state with a description and advice. A *runner* is an agent that runs the health checks of external nodes. A dead runner
cannot report its own failure, so its state is taken from the catalog. *Agentless* instances are registered through a gateway *replica* (a
gateway without a node), on a *virtual node* that the servers keep for each client address.
"""

from collections.abc import Iterator, Sequence

from rostra.common.model.catalog import ServiceInstance
from rostra.common.model.runners import RUNNER_SERVICE, is_runner, passing_runners
from rostra.common.model.virtual_nodes import CONFIRM_ALL
from rostra.gateway.status.verdicts import MAX_NAMES, State, Verdict, forbidden, merged
from rostra.v1.common_pb2 import GATEWAY_PRESENCE_MISSING, GATEWAY_PRESENCE_UNKNOWN
from rostra.v1.console_pb2 import AgentlessCounts, CountUnrunChecksResponse


def runners_verdict(runners: Sequence[ServiceInstance], *, sees_all: bool) -> Verdict | None:
    """Returns the verdict on whether each runner group has a healthy runner, or None if no runner is visible. ``sees_all`` is whether the
    token may read all runners."""
    runners = list(filter(is_runner, runners))
    if not runners:
        return None
    if not sees_all:
        return forbidden("node:read on all runners")
    groups = passing_runners(runners)
    idle = [f'in group "{group}"' if group else "without a group" for group, names in sorted(groups.items()) if not names]
    if not idle:
        return Verdict(State.PASSING, f"Healthy external check runners: {sum(map(len, groups.values()))} of {len(runners)}.")
    return Verdict(
        State.WARNING,
        f"No runner {' or '.join(idle[:MAX_NAMES])} is healthy, so external nodes keep their last status.",
        f"Start a runner, or take one out of maintenance. rostra explain {RUNNER_SERVICE} shows what is wrong with each.",
    )


def unrun_checks_verdict(unrun: CountUnrunChecksResponse) -> Verdict:
    """Returns the warning for checks that no agent runs."""
    return Verdict(
        State.WARNING,
        f'Checks that are not being run: {unrun.count:,}. The first is "{unrun.check_id}" on {unrun.node}: {unrun.reason}.',
        "Fix the cause, or delete the check. rostra explain SERVICE shows the reason for each check.",
    )


def agentless_verdict(counts: AgentlessCounts) -> Verdict:
    """Returns the verdict on agentless instances. It warns only about what an operator can fix. An application's own choices and mistakes
    are only counted."""
    text = (
        f"Instances registered through gateway replicas: {counts.instances:,}. Without a health check: {counts.unchecked_instances:,}. "
        f"Sessions that never expire: {counts.endless_sessions:,}."
    )
    if counts.unconfirmed_instances:
        text += f" Restored, and in maintenance mode until confirmed: {counts.unconfirmed_instances:,}."
    if counts.refused_checks:
        text += f" Checks whose target the runners reject: {counts.refused_checks:,} (see rostra explain SERVICE)."
    if counts.heartbeats.recent_expiries:
        text += f" TTL expirations in the last five minutes: {counts.heartbeats.recent_expiries:,}."
    if problems := list(_agentless_problems(counts)):
        found = merged(*problems)
        return Verdict(found.state, f"{found.text} {text}", found.advice)
    return Verdict(State.PASSING, text)


def _agentless_problems(counts: AgentlessCounts) -> Iterator[Verdict]:
    if counts.gateways == GATEWAY_PRESENCE_MISSING:
        yield Verdict(
            State.WARNING,
            "No gateway replica is connected: TTL checks expire, but no instance is removed.",
            "Start a gateway replica, or check its connection to port 8300.",
        )
    if delay_ms := counts.heartbeats.delay_ms:
        yield Verdict(
            State.WARNING,
            f"Requests from {counts.heartbeats.late_replica or 'a gateway replica'} are delayed by {delay_ms / 1000:.1f} s, so TTLs on "
            "virtual nodes take five times as long to expire.",
            "Check the CPU usage of that replica and of the leader, and the connection between them. "
            "A killed replica is reported as delayed for 20 s.",
        )
    if counts.reached_limit:
        yield Verdict(
            State.WARNING,
            f"The limit {counts.reached_limit} has been reached, so new registrations fail.",
            "Remove dead instances with rostra services deregister -node NODE -id ID, or raise the limit on the servers.",
        )
    if counts.unconfirmed_instances:
        yield Verdict(
            State.WARNING,
            "Restored instances are excluded from DNS.",
            f"List them with rostra maint -restored. Deregister those that have stopped, and confirm the others with {CONFIRM_ALL}.",
        )
    if counts.gateways == GATEWAY_PRESENCE_UNKNOWN:
        yield Verdict(State.UNKNOWN, "The leader has not yet confirmed that a gateway replica is connected.", "Try again in 20 s.")
