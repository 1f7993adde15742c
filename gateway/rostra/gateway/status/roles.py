"""Determines the state of each server's roles, as far as other nodes can know it, for the console's cluster diagram. Does no I/O.

The sources, best first, are the server's own report, its gossip tag ``roles``, and inference. For inference, gossip shows whether a server
is alive, and its tag ``down`` lists the roles that it has lost. A server that the leader considers healthy runs consensus, and also a
catalog unless that is listed as down.
"""

import enum
from collections.abc import Mapping, Sequence
from typing import Final

from rostra.common.model.admission import ADMISSION_HOST_TAG
from rostra.common.model.members import Member, MemberStatus
from rostra.common.model.processes import NODE_ROLES, ProcessState, RoleProcess, down_roles, role_state, roles_in
from rostra.common.model.servers import SERVER_HOST_TAG, host_in
from rostra.gateway.api.base.messages import Fields

ABSENT: Final = "absent"
"""The state of a role that the server does not run."""
_HOST_TAGS: Final = {"consensus": SERVER_HOST_TAG, "catalog": ADMISSION_HOST_TAG}
_GOSSIP: Final = {"alive": ProcessState.RUNNING, "failed": ProcessState.DOWN, "left": ProcessState.STOPPED}


class NoReport(enum.Enum):
    """Why a server's report is missing or incomplete. The values appear in the API."""

    PENDING = "pending"
    """The server has not responded yet. The caller should repeat the request."""
    UNREACHABLE = "unreachable"
    """The request from this gateway to the server port failed or timed out."""
    DENIED = "denied"
    """The server rejected the token or certificate."""
    NO_GOSSIP = "no_gossip"
    """The server's consensus process cannot reach its gossip process, which tracks the other roles."""
    OTHER_DATACENTER = "other_datacenter"
    """Roles are reported only within a datacenter."""


type Report = Sequence[RoleProcess] | NoReport


def with_roles(servers: Sequence[Fields], members: Sequence[Member], reports: Mapping[str, Report] | None = None) -> list[Fields]:
    """Returns the server rows of ``/v1/console/cluster``, each extended by ``roles`` and ``roles_reason``."""
    names = {server["name"] for server in servers}
    by_name = {member.name: member for member in members if member.name in names}
    reports = reports or {}
    return [_row(server, by_name.get(server["name"]), reports.get(server["name"], NoReport.PENDING)) for server in servers]


def split_processes(reports: Mapping[str, Report]) -> list[Fields]:
    """Returns a row for each process of the servers that have several. If there are any, servers without a report are listed as unknown."""
    rows: list[Fields] = []
    unknown: list[Fields] = []
    for server, report in sorted(reports.items()):
        if isinstance(report, NoReport):
            unknown.append({"server": server, "roles": [], "state": ProcessState.UNKNOWN.value, "version": "", "address": "", "host": ""})
            continue
        processes: dict[tuple[str, str], Fields] = {}
        for each in report:
            facts = {"state": each.state.value, "version": each.version, "address": each.address, "host": each.hostname}
            processes.setdefault((each.process, each.hostname), {"server": server, "roles": [], **facts})["roles"].append(each.role)
        if len(processes) > 1:
            rows += processes.values()
    return rows + unknown if rows else []


def _row(server: Fields, member: Member | None, report: Report) -> Fields:
    """Returns a server's row with the state of each role. ``roles_reason`` says why the server's own report is missing or incomplete, and
    is empty if it is complete."""
    processes, reason = ((), report) if isinstance(report, NoReport) else (report, NoReport.NO_GOSSIP)
    is_reported = _is_complete(processes)
    if not is_reported and member is not None and member.status is MemberStatus.ALIVE:
        processes = roles_in(member.tags) or processes
    roles = _inferred(server, member)
    for role, fields in roles.items():
        fields["processes"] = [
            {"state": each.state.value, "hostname": each.hostname, "address": each.address, "version": each.version}
            for each in processes
            if each.role == role
        ]
        if (state := role_state(role, processes)) is not None:
            fields["state"] = state.value
        elif _is_complete(processes):
            fields["state"] = ABSENT
    return {**server, "roles": roles, "roles_reason": "" if is_reported else reason.value}


def _is_complete(processes: Sequence[RoleProcess]) -> bool:
    """Whether these are all processes of a node. Only its gossip process knows them all."""
    return any(each.role == "gossip" and each.state.is_up for each in processes)


def _inferred(server: Fields, member: Member | None) -> Fields:
    """Infers the state of each role from gossip and autopilot. Hosts are given only for a server that runs on several."""
    states = dict.fromkeys(NODE_ROLES, ProcessState.UNKNOWN)
    hosts: dict[str, str] = {}
    if server["healthy"]:
        states["consensus"] = ProcessState.RUNNING
    if member is not None:
        states["gossip"] = _GOSSIP.get(member.status.value, ProcessState.UNKNOWN)
        hosts = {role: host_in(member, tag) for role, tag in _HOST_TAGS.items() if tag in member.tags}
        if hosts:
            hosts["gossip"] = member.address
        if member.status is MemberStatus.ALIVE:  # the tags of a member that is not alive are outdated
            states["catalog"] = states["consensus"]
            states |= {role: ProcessState.DOWN for role in down_roles(member.tags) if role in states}
    return {role: {"state": state.value, "host": hosts.get(role, "")} for role, state in states.items()}
