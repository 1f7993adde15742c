"""The only exceptions to the checks: the losses that the reference states, and the steps and outages that cause each."""

import enum
from dataclasses import dataclass

from .plan import NODE, Access, Action

LOCAL_OUTAGE_S = 17
"""The reference's 20 s, less the time between two reports."""
GOSSIP_OUTAGE_S = 3
"""The other members may declare a node failed after this time."""


class Harm(enum.Flag):
    """What a user may see."""

    NONE = 0
    LOCK_RELEASED = enum.auto()
    HEALTHY_INSTANCE_MISSING = enum.auto()
    FAILED_INSTANCE_STAYS = enum.auto()
    REGISTRATIONS_LOST = enum.auto()
    STATUS_MISSES_DNS = enum.auto()
    NODE_CRITICAL = LOCK_RELEASED | HEALTHY_INSTANCE_MISSING


@dataclass(frozen=True)
class Statement:
    """``sentence`` is in ``page``, a file in docs/reference."""

    harm: Harm
    page: str
    sentence: str


class Loss(enum.Enum):
    LAST_KNOWN_STATE = Statement(Harm.FAILED_INSTANCE_STAYS, "processes.md", "DNS and `stale` reads return the last known state")
    CHECKS_PAUSED = Statement(Harm.FAILED_INSTANCE_STAYS, "processes.md", "The node's health checks do not run while `local` is down")
    LOCAL_DOWN = Statement(
        Harm.NODE_CRITICAL,
        "processes.md",
        "After 20 s, its `serfHealth` check becomes critical, which removes its services from DNS and invalidates its sessions",
    )
    GOSSIP_DOWN = Statement(Harm.NODE_CRITICAL, "processes.md", "Same as one server. The node becomes critical")
    RENAMED = Statement(Harm.NODE_CRITICAL, "agent-lifecycle.md", "Renaming a node invalidates its sessions")
    NEW_NODE_ID = Statement(
        Harm.NODE_CRITICAL, "processes.md", "Until then, check results may not reach the catalog. The node loses its sessions"
    )
    REGISTRATIONS = Statement(
        Harm.REGISTRATIONS_LOST | Harm.HEALTHY_INSTANCE_MISSING,
        "processes.md",
        "Services that were registered over its API must register again",
    )
    ROLE_FORGOTTEN = Statement(
        Harm.STATUS_MISSES_DNS, "processes.md", "If DNS or the gateway is down at that time, `rostra status` does not report it as missing"
    )


def caused_by_step(step, state, checker, *, was_renamed):
    """Yields the losses that may show until the node is whole again. ``state`` is the one before the step."""
    layout = state.layout
    hits_gossip = step.process in ("gossip", NODE)
    if hits_gossip and step.action is Action.RENAME and layout.access is not Access.SECURE:
        yield Loss.RENAMED
    if step.action is Action.EMPTY:
        has_no_source_of_id = was_renamed and layout.is_on_etcd
        if hits_gossip and (layout.shares_directory or not layout.is_server or has_no_source_of_id):
            yield Loss.NEW_NODE_ID
        if step.process == "gossip" and "dns" in state.down:
            yield Loss.ROLE_FORGOTTEN
        if step.process in (checker, NODE):
            yield Loss.REGISTRATIONS


def caused_by_outages(lasted_s, layout, checker):
    """As ``caused_by_step``. ``lasted_s`` has the duration of each current outage, by process."""
    if lasted_s.get(checker, 0) >= LOCAL_OUTAGE_S:
        yield Loss.LOCAL_DOWN
    if layout.other_servers and lasted_s.get("gossip", 0) >= GOSSIP_OUTAGE_S:
        yield Loss.GOSSIP_DOWN


def while_out_of_service(processes, layout, checker, *, has_waited):
    """Yields the losses that end with the outage. ``has_waited``: it has outlasted every timer."""
    can_fall_back = layout.other_servers and "gossip" not in processes
    if not processes.isdisjoint({"consensus", "catalog"}) and not can_fall_back:
        yield Loss.LAST_KNOWN_STATE
    if checker in processes and not has_waited:
        yield Loss.CHECKS_PAUSED
