"""``/v1/acl/node``: the nodes that were admitted to a secure cluster (docs/guides/operate/members.md). Consul does not have these
endpoints."""

from collections.abc import Sequence

from msgspec import Struct, field

from rostra.common.model.access import AdmittedNode, Link
from rostra.errors import BadRequest
from rostra.gateway.api.acl.acl import AclEndpointGroup
from rostra.gateway.api.acl.records import LinkRecord, format_time
from rostra.gateway.api.acl.requests import LinkBody
from rostra.gateway.api.base.permissions import ACL_READ, ACL_WRITE
from rostra.gateway.api.base.route import UNKNOWN_NAME, Route
from rostra.gateway.http.bodies import Body, decode_body
from rostra.gateway.http.request import Request, is_set
from rostra.gateway.http.response import HttpResponse


class AdmittedNodeRecord(Struct, rename="pascal"):
    """An admitted node. ``renewal_time`` is null, and ``address`` and ``invitation_id`` are empty, if unknown. An inbound link
    (another cluster that reads this one) has both ``edge`` and ``link``."""

    node: str
    server: bool
    address: str
    renewal_time: str | None
    invitation_id: str = field(name="InvitationID")
    state: str
    policies: Sequence[LinkRecord]
    edge: bool
    link: bool


class NodePoliciesBody(Body):
    """``PUT /v1/acl/node/{node}``. ``policies`` is required, and replaces those of the node."""

    policies: list[LinkBody] | None = None


class NodeRemovalRecord(Struct, rename="pascal"):
    """The result of removing a node. ``invitation_id`` is empty unless the node's invitation could still admit a machine."""

    was_admitted: bool
    server: bool
    invitation_id: str = field(name="InvitationID")
    invitation_revoked: bool
    services: Sequence[str]
    edge: bool
    link: bool


class NodeEndpoints(AclEndpointGroup):
    """The endpoints for admitted nodes. The catalog authorizes each request by its token."""

    def routes(self) -> Sequence[Route]:
        return [
            Route("GET", "/v1/acl/nodes", "Lists the admitted nodes and replicas.", self.list, ACL_READ, ("dc", "edge")),
            Route("PUT", "/v1/acl/node/{node}", "Replaces the policies of an admitted node.", self.set_policies, ACL_WRITE, ("dc",),
                  body=NodePoliciesBody, errors=UNKNOWN_NAME),
            Route("DELETE", "/v1/acl/node/{node}", "Removes an admitted node permanently. It does not change the gossip key.", self.remove,
                  ACL_WRITE, ("dc", "revoke-invitation"), errors=UNKNOWN_NAME),
        ]  # fmt: skip

    async def list(self, request: Request) -> HttpResponse:
        found = await self._acl_client(request).admitted_nodes(only_edges=is_set(request.parameters, "edge"))
        return self._json(request, [_record(each) for each in found])

    async def set_policies(self, request: Request) -> HttpResponse:
        wanted = decode_body(request.body, NodePoliciesBody).policies
        if wanted is None:
            raise BadRequest("Policies is required; use an empty list to remove all policies", field="Policies")
        node = await self._acl_client(request).set_node_policies(request.tail, [Link(each.id, each.name) for each in wanted])
        return self._json(request, _record(node))

    async def remove(self, request: Request) -> HttpResponse:
        removal = await self._acl_client(request).remove_node(
            request.tail, revoke_invitation=is_set(request.parameters, "revoke-invitation")
        )
        record = NodeRemovalRecord(
            removal.was_admitted,
            removal.is_server,
            removal.invitation_id,
            removal.is_revoked,
            removal.services,
            removal.is_edge,
            removal.is_link,
        )
        return self._json(request, record)


def _record(node: AdmittedNode) -> AdmittedNodeRecord:
    renewed = format_time(node.renewed_ns) if node.renewed_ns else None
    policies = [LinkRecord(link.id, link.name) for link in node.policies]
    return AdmittedNodeRecord(
        node.name, node.is_server, node.address, renewed, node.invitation_id, node.state, policies, node.is_edge, node.is_link
    )
