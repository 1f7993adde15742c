"""Finds the certificates of the datacenter's nodes that expire soon, from the nodes' gossip tags. Does no I/O."""

from collections.abc import Sequence
from typing import Final

from rostra.common.model.members import Member, MemberStatus
from rostra.common.telemetry.certificate_tags import FOR_CONSENSUS, RENEWS_TAG, expiring_certificates
from rostra.gateway.api.base.messages import Fields

MAX_ROWS: Final = 10
"""Maximum number of listed nodes. A cluster's certificates are often issued on the same day, so those of all nodes may expire together."""


def certificates(members: Sequence[Member], now_s: float) -> Fields:
    """Returns the ``certificates`` field of ``/v1/console/now``: the nodes whose certificates expire first, and the ``count`` of all
    such nodes."""
    current_members = [member for member in members if member.status in (MemberStatus.ALIVE, MemberStatus.FAILED)]
    earliest = sorted((found[0], member.name) for member in current_members if (found := expiring_certificates(member.tags)))
    renewing = {(member.name, member.tags[RENEWS_TAG]) for member in current_members if RENEWS_TAG in member.tags}
    return {
        "rows": [
            {
                "node": node,
                "use": first.use,
                "ends_ms": first.expires_s * 1000,
                "state": "critical" if first.expires_s <= now_s else "warning",
            }
            | ({"renews": True} if (node, first.use) in renewing else {})
            for first, node in earliest[:MAX_ROWS]
        ],
        "count": len(earliest),
    }


def expired_servers(servers: Sequence[Member], now_s: float) -> set[str]:
    """Returns the names of the servers that cannot open new connections to the others, or to etcd, because a certificate has expired."""
    return {
        server.name
        for server in servers
        for each in expiring_certificates(server.tags)
        if each.use in FOR_CONSENSUS and each.expires_s <= now_s
    }
