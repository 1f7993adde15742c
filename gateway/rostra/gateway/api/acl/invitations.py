"""``/v1/acl/invitation``: creates, lists and revokes invitations (docs/design/admission.md). Consul does not have these endpoints.

An *invitation* is a secret with which a new machine joins a secure cluster. It is stored as an ACL token with further fields. A *replica*
is a DNS or gateway process that belongs to no node.
"""

from collections.abc import Sequence
from typing import Annotated

from msgspec import UNSET, Meta, Struct, UnsetType, field

from rostra.common.model.access import AccessKind, Invitation, Link, Token
from rostra.common.model.access_rules import is_uuid
from rostra.common.text.durations import parse_duration
from rostra.errors import BadRequest, NotFound
from rostra.gateway.api.acl.acl import AclEndpointGroup, until_expiry
from rostra.gateway.api.acl.records import LinkRecord, format_time
from rostra.gateway.api.acl.requests import LinkBody
from rostra.gateway.api.base.permissions import ACL_READ, ACL_WRITE
from rostra.gateway.api.base.route import UNKNOWN_NAME, Route
from rostra.gateway.http.bodies import Body, decode_body
from rostra.gateway.http.request import Request
from rostra.gateway.http.response import HttpResponse


class InvitationBody(Body):
    """The body of ``PUT /v1/acl/invitation``. If ``uses`` is 0, any number of machines may join. ``ttl`` is a duration, by default one
    hour, or ``never``. Each admitted node gets ``policies`` on its own token. With ``edge``, the invitation admits only DNS and gateway
    replicas."""

    server: bool = False
    uses: Annotated[int, Meta(ge=0, le=2**31 - 1)] = 0
    ttl: str = field(default="", name="TTL")
    policies: tuple[LinkBody, ...] = ()
    edge: bool = False


class InvitationRecord(Struct, rename="pascal"):
    """An invitation. ``invitation`` is its text, which contains the secret and is returned only on creation. ``expiration_time`` is null if
    it never expires. ``uses`` is the limit, and ``used`` the number of machines so far. With ``link``, it admits no machines, but another
    cluster that may read this one."""

    id: str = field(name="ID")
    server: bool
    uses: int
    used: int
    create_time: str
    expiration_time: str | None
    policies: Sequence[LinkRecord]
    edge: bool
    link: bool
    invitation: str | UnsetType = UNSET


class InvitationEndpoints(AclEndpointGroup):
    """The endpoints for invitations. The catalog authorizes each request by its token."""

    def routes(self) -> Sequence[Route]:
        return [
            Route("PUT", "/v1/acl/invitation", "Creates an invitation for new machines.", self.create, ACL_WRITE, ("dc",),
                  body=InvitationBody),
            Route("GET", "/v1/acl/invitations", "Lists the invitations.", self.list, ACL_READ, ("dc",), version=self._versions.catalog),
            Route("DELETE", "/v1/acl/invitation/{invitation}", "Revokes an invitation.", self.revoke, ACL_WRITE, ("dc",),
                  errors=UNKNOWN_NAME),
        ]  # fmt: skip

    async def create(self, request: Request) -> HttpResponse:
        body = decode_body(request.body or b"{}", InvitationBody)
        never_expires = body.ttl == "never"
        try:
            ttl_ns = min(max(round(parse_duration(body.ttl) * 1e9), 1), 2**62) if body.ttl and not never_expires else 0
        except ValueError:
            raise BadRequest("TTL: expected a duration such as 30m", field="TTL") from None
        terms = Invitation(body.server, body.uses, policies=tuple(Link(each.id, each.name) for each in body.policies), for_edges=body.edge)
        token, text = await self._acl_client(request).invite(terms, ttl_ns, never_expires=never_expires)
        return self._json(request, _record(token, text))

    async def list(self, request: Request) -> HttpResponse:
        tokens = (await self._acl_client(request).list(AccessKind.TOKEN, invitations=True)).value
        records = [_record(each) for each in tokens if isinstance(each, Token) and each.invitation is not None]
        return until_expiry(self._json(request, records), *tokens)

    async def revoke(self, request: Request) -> HttpResponse:
        """Deletes an invitation, but never an ordinary token. The error does not repeat the ID, because it may be a secret."""
        acl = self._acl_client(request)
        tokens = (await acl.list(AccessKind.TOKEN, invitations=True)).value if is_uuid(request.tail) else ()
        if not any(isinstance(each, Token) and each.invitation is not None and each.accessor_id == request.tail.lower() for each in tokens):
            raise NotFound("invitation not found")
        await acl.delete(AccessKind.TOKEN, request.tail)
        return self._json(request, True)


def _record(token: Token, text: str = "") -> InvitationRecord:
    terms = token.invitation or Invitation()
    created, expires = format_time(token.create_time_ns), format_time(token.expiration_time_ns) if token.expiration_time_ns else None
    policies = [LinkRecord(link.id, link.name) for link in terms.policies]
    return InvitationRecord(
        token.accessor_id,
        terms.for_servers,
        terms.max_uses,
        terms.uses,
        created,
        expires,
        policies,
        terms.for_edges,
        bool(terms.link),
        text or UNSET,
    )
