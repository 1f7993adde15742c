"""Produces the ``versions`` verdict of ``rostra status``, which names the running peers that this version refuses. Does no I/O."""

from collections.abc import Iterable

from rostra.common.model.members import Member, MemberStatus
from rostra.common.model.servers import is_rostra_agent
from rostra.gateway.status.troubles import some_names
from rostra.gateway.status.verdicts import State, Verdict
from rostra.v1.common_pb2 import ConnectedReplica
from rostra.version import TOO_OLD, is_too_old


def versions_verdict(members: Iterable[Member], replicas: Iterable[ConnectedReplica]) -> Verdict | None:
    """Returns None if no peer is too old. The tags of a member that is not alive say nothing about its next start."""
    agents = (each for each in members if each.status is MemberStatus.ALIVE and is_rostra_agent(each.tags, each.tags.get("dc", "")))
    versions = [*((each.name, each.tags.get("build", "")) for each in agents), *((each.name, each.version) for each in replicas)]
    if not (old := [f"{name} ({version})" for name, version in versions if is_too_old(version)]):
        return None
    text = f"{TOO_OLD}, and refuses {some_names(old)}."
    return Verdict(State.CRITICAL, text, "Stop these agents, and start them with this version.")
