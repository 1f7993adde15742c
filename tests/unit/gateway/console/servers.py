"""Autopilot states and gossip members."""

from msgspec.structs import replace

from rostra.common.model.autopilot import AutopilotConfiguration, AutopilotServer, AutopilotState
from rostra.common.model.members import Member, MemberStatus

WELL = AutopilotServer(
    id="id-1", name="s1", address="10.0.0.1:8300", serf_status="alive", version="0.1.0", leader=True, voter=True, last_contact_ms=0,
    last_term=4, last_index=81_204, healthy=True, stable_since_ns=5_000_000,
)  # fmt: skip


def state(*others, spare=0):
    return AutopilotState(AutopilotConfiguration(), [WELL, *others], spare)


def server(name, **fields):
    return replace(WELL, id=name, name=name, leader=False, **fields)


def member(name, status=MemberStatus.ALIVE):
    return Member(name, "10.0.0.1", 8301, {"role": "rostra", "dc": "dc1", "port": "8300", "id": name}, status, 1)


def with_tags(name, status=MemberStatus.ALIVE, **tags):
    found = member(name, status)
    return replace(found, tags={**found.tags, **tags})
