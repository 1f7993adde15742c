"""Members as Consul shows them: https://developer.hashicorp.com/consul/api-docs/agent#list-members

In gossip, rostra members have role names of their own, so that a Consul agent does not treat them as Consul members. Clients of the HTTP
API expect Consul's role names and versions. Only this module translates them.
"""

from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from rostra.common.model.members import Member, MemberStatus
from rostra.version import as_consul

_STATUS: Final = {MemberStatus.ALIVE: 1, MemberStatus.LEAVING: 2, MemberStatus.LEFT: 3, MemberStatus.FAILED: 4}
"""Serf's numbers, which the API shows."""

_ROLES: Final = {"rostra": "consul", "rostra-client": "node"}


class MemberRecord(Struct, rename="pascal"):
    """An item of ``/v1/agent/members``."""

    name: str
    addr: str
    port: int
    tags: Mapping[str, str]
    status: int
    protocol_min: int
    protocol_max: int
    protocol_cur: int
    delegate_min: int
    delegate_max: int
    delegate_cur: int


def consul_tags(tags: Mapping[str, str]) -> dict[str, str]:
    """Returns the tags with Consul's role name, and with the Consul version that a rostra member is compatible with."""
    shown = dict(tags)
    role = shown.get("role", "")
    if role in _ROLES:
        shown["role"] = _ROLES[role]
        if shown.get("build"):
            shown["build"] = as_consul(shown["build"]) + ":"  # VERSION:REVISION; without the colon, Nomad finds no version
    return shown


def member_record(member: Member) -> MemberRecord:
    return MemberRecord(
        name=member.name,
        addr=member.address,
        port=member.port,
        tags=consul_tags(member.tags),
        status=_STATUS[member.status],
        protocol_min=member.pmin,
        protocol_max=member.pmax,
        protocol_cur=member.pcur,
        delegate_min=member.dmin,
        delegate_max=member.dmax,
        delegate_cur=member.dcur,
    )


def own_record(member: Member) -> MemberRecord:
    """Returns the member for ``/v1/agent/self``. It always has the tag ``segment``, because Nomad warns otherwise."""
    record = member_record(member)
    record.tags = {"segment": "", **record.tags}
    return record
