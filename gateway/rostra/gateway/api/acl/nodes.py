"""``/v1/acl/node``: the admitted nodes (docs/guides/operate/members.md). Consul does not have these endpoints."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct, field

from rostra.common.model.admission import AdmittedNode
from rostra.gateway.api.acl.acl import AclSubject
from rostra.gateway.api.acl.records import format_time
from rostra.gateway.api.base.rights import ACL_READ, ACL_WRITE
from rostra.gateway.api.base.route import UNKNOWN_NAME, Route
from rostra.gateway.http.answer import Answer
from rostra.gateway.http.request import Request, is_set


class AdmittedNodeRecord(Struct, rename="pascal"):
    """An admitted node. ``renewal_time`` is null, and ``address`` and ``invitation_id`` are empty, if they are unknown."""

    node: str
    server: bool
    address: str
    renewal_time: str | None
    invitation_id: str = field(name="InvitationID")
    state: str


class NodeRemovalRecord(Struct, rename="pascal"):
    """What a removal has found. ``invitation_id`` is empty unless the node's invitation could still admit a machine."""

    was_admitted: bool
    server: bool
    invitation_id: str = field(name="InvitationID")
    invitation_revoked: bool
    services: Sequence[str]


class NodeEndpoints(AclSubject):
    """The catalog decides what the token of a request may do."""

    def routes(self) -> Sequence[Route]:
        return [
            Route("GET", "/v1/acl/nodes", "Lists the admitted nodes.", self.list, ACL_READ, ("dc",)),
            Route("DELETE", "/v1/acl/node/{node}", "Removes an admitted node for good. It does not change the gossip key.", self.remove,
                  ACL_WRITE, ("dc", "revoke-invitation"), refusals=UNKNOWN_NAME),
        ]  # fmt: skip

    async def list(self, request: Request) -> Answer:
        return self._json(request, [_record(each) for each in await self._asked(request).admitted_nodes()])

    async def remove(self, request: Request) -> Answer:
        done = await self._asked(request).remove_node(request.tail, revoke_invitation=is_set(request.parameters, "revoke-invitation"))
        return self._json(request, NodeRemovalRecord(done.was_admitted, done.is_server, done.invitation_id, done.is_revoked, done.services))


def _record(node: AdmittedNode) -> AdmittedNodeRecord:
    renewed = format_time(node.renewed_ns) if node.renewed_ns else None
    return AdmittedNodeRecord(node.name, node.is_server, node.address, renewed, node.invitation_id, node.state)
