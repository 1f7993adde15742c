"""The roles of each server, as far as other nodes can know them: for the picture of the cluster. Pure.

Gossip tells whether a server lives, and its tag ``down`` which roles it has lost. A server that the leader calls healthy runs consensus,
and a catalog unless it has lost that. A server need not have local, so only its loss is known. Nothing tells about DNS and the gateway.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from rostra.common.model.admission import ADMISSION_HOST_TAG
from rostra.common.model.members import Member, MemberStatus
from rostra.common.model.processes import ProcessState, down_roles
from rostra.common.model.servers import SERVER_HOST_TAG, host_in
from rostra.gateway.console.messages import Fields

_MAY_LACK_TAG: Final = ("0.1.", "0.2.", "0.3.")
_HOST_TAGS: Final = {"consensus": SERVER_HOST_TAG, "catalog": ADMISSION_HOST_TAG}
_GOSSIP: Final = {"alive": ProcessState.RUNNING, "failed": ProcessState.DOWN, "left": ProcessState.STOPPED}


def with_roles(servers: Sequence[Fields], members: Sequence[Member]) -> list[Fields]:
    """The rows of ``cluster``, each with ``roles``."""
    names = {server["name"] for server in servers}
    by_name = {member.name: member for member in members if member.name in names}
    return [{**server, "roles": _roles(server, by_name.get(server["name"]))} for server in servers]


def _roles(server: Fields, member: Member | None) -> Fields:
    """A host is given only for a server that has several."""
    states = dict.fromkeys(("gossip", "consensus", "catalog", "local"), ProcessState.UNKNOWN)
    hosts: dict[str, str] = {}
    if server["healthy"]:
        states["consensus"] = ProcessState.RUNNING
    if member is not None:
        states["gossip"] = _GOSSIP.get(member.status.value, ProcessState.UNKNOWN)
        hosts = {role: host_in(member, tag) for role, tag in _HOST_TAGS.items() if tag in member.tags}
        if hosts:
            hosts["gossip"] = member.address
        if member.status is MemberStatus.ALIVE:  # the tags of any other are old
            if not member.tags.get("build", "").startswith(_MAY_LACK_TAG):
                states["catalog"] = states["consensus"]
            states |= {role: ProcessState.DOWN for role in down_roles(member.tags) if role in states}
    return {role: {"state": state.value, "host": hosts.get(role, "")} for role, state in states.items()}
