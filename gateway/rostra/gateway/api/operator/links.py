"""``/v1/links``: manages links (docs/design/admission.md#links-between-secure-clusters). Consul has no such endpoints.

A *link* lets one secure cluster read the nodes and services of another. It is *outbound* at the cluster that reads, and *inbound* at the
one that is read. The latter creates an *invitation*, a secret with which the reader adds the link.
"""

from collections.abc import Sequence
from functools import partial

from msgspec import Struct, field

from rostra.common.role_clients.links import LinkClient, LinkSummary
from rostra.common.text.durations import parse_duration
from rostra.errors import BadRequest, Unsupported
from rostra.gateway.api.acl.records import format_time
from rostra.gateway.api.base.endpoint_group import EndpointGroup
from rostra.gateway.api.base.permissions import ACL_READ, ACL_WRITE
from rostra.gateway.api.base.route import JSON_ONLY, OLD_SERVERS, UNKNOWN_NAME, RateLimiting, Route
from rostra.gateway.http.bodies import Body, decode_body
from rostra.gateway.http.request import Request
from rostra.gateway.http.response import HttpResponse


class InviteLinkBody(Body):
    """``PUT /v1/links/inbound/NAME``. ``policies`` are names. ``ttl`` is the lifetime of the invitation, by default one hour."""

    policies: tuple[str, ...] = ()
    ttl: str = field(default="", name="TTL")


class AddLinkBody(Body):
    """``PUT /v1/links/outbound``. ``name`` defaults to the datacenter of the inviting cluster. ``servers`` overrides the hosts that the
    inviting cluster announces."""

    invitation: str = ""
    name: str = ""
    servers: tuple[str, ...] = ()


class OfferRecord(Struct, rename="pascal"):
    """A new invitation, with its secret."""

    invitation: str
    expiration_time: str
    warnings: Sequence[str]


class SummaryRecord(Struct, rename="pascal"):
    """One link.

    ``state`` is "up", "down" or "refused" for an outbound link, and "invited", "reporting" or "silent" for an inbound one. An inbound link
    has ``policies``, which determine what the reader sees. An outbound link has ``fingerprint``, the SHA-256 of the other cluster's CA, and
    ``error``, the reason why it is not up.
    """

    name: str
    direction: str
    state: str
    last_contact: str | None
    policies: Sequence[str]
    fingerprint: str
    error: str


class LinkEndpoints(EndpointGroup):
    """The endpoints for links. The catalog checks the permissions of each request."""

    def routes(self) -> Sequence[Route]:
        route = partial(Route, parameters=("dc",), rated=RateLimiting.OPERATOR, responses=JSON_ONLY, errors=OLD_SERVERS)
        delete = partial(route, "DELETE", errors=OLD_SERVERS | UNKNOWN_NAME)
        return [
            route("GET", "/v1/links", "Lists the links to and from other clusters.", self.list, ACL_READ),
            route(
                "PUT",
                "/v1/links/inbound/{link}",
                "Invites another cluster to read from this one.",
                self.invite,
                ACL_WRITE,
                body=InviteLinkBody,
            ),
            delete("/v1/links/inbound/{link}", "Revokes a link and its invitation.", self.revoke, ACL_WRITE),
            route("PUT", "/v1/links/outbound", "Adds a link using an invitation.", self.add, ACL_WRITE, body=AddLinkBody),
            delete("/v1/links/outbound/{link}", "Removes a link to another cluster.", self.remove, ACL_WRITE),
        ]

    async def list(self, request: Request) -> HttpResponse:
        return self._json(request, [_record(each) for each in await self._client(request).links()])

    async def invite(self, request: Request) -> HttpResponse:
        body = decode_body(request.body or b"{}", InviteLinkBody)
        try:
            ttl_ns = min(max(round(parse_duration(body.ttl) * 1e9), 1), 2**62) if body.ttl else 0
        except ValueError:
            raise BadRequest("TTL: expected a duration such as 30m", field="TTL") from None
        offer = await self._client(request).invite(request.tail, body.policies, ttl_ns)
        return self._json(request, OfferRecord(offer.invitation, format_time(offer.expires_ns), offer.warnings))

    async def add(self, request: Request) -> HttpResponse:
        body = decode_body(request.body or b"{}", AddLinkBody)
        link = await self._client(request).add(body.invitation, body.name, body.servers)
        self._backends.datacenters.count_change()
        return self._json(request, _record(link))

    async def revoke(self, request: Request) -> HttpResponse:
        await self._client(request).revoke(request.tail)
        return self._json(request, True)

    async def remove(self, request: Request) -> HttpResponse:
        await self._client(request).remove(request.tail)
        self._backends.datacenters.count_change()
        return self._json(request, True)

    def _client(self, request: Request) -> LinkClient:
        if self._backends.links is None:
            raise Unsupported("this gateway does not manage links")
        return self._backends.links.of(self._remote_datacenter(request))


def _record(link: LinkSummary) -> SummaryRecord:
    last_contact = format_time(link.last_contact_ns) if link.last_contact_ns else None
    return SummaryRecord(link.name, link.direction, link.state, last_contact, link.policies, link.fingerprint, link.error)
