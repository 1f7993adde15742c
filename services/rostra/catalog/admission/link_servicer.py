"""LinkService: checks the caller's permissions, writes the audit log, and converts between proto and domain types.

A *link* lets one cluster, the *reader*, read another one, the *provider*. The provider invites and revokes (inbound links); the reader adds
and removes (outbound links).
"""

import contextlib
from collections.abc import AsyncGenerator
from typing import Any, Final

from msgspec.structs import asdict

from rostra.catalog.audit.lines import Change
from rostra.catalog.core.results import CommandOutcome
from rostra.catalog.federation.datacenters import in_any_datacenter
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import timeout_s
from rostra.catalog.serving.servicer import Servicer
from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.admission.invitation import read_link_invitation
from rostra.common.model.authors import client_author
from rostra.common.model.consistency import Consistency
from rostra.common.model.links import LinkStatus
from rostra.common.role_clients.links import OUTBOUND
from rostra.errors import BadRequest, Conflict
from rostra.v1 import common_pb2, link_pb2
from rostra.v1.link_pb2_grpc import LinkServiceServicer, LinkServiceStub
lazy from rostra.catalog.admission.link_provider import LinkProvider
lazy from rostra.catalog.links.reader import LinkReader

NOT_SECURE: Final = "links require a secure cluster (rostra init): connect other clusters with WAN federation (-retry-join-wan)"
MAX_NAME: Final = 63
"""The length of a DNS label. A longer name may be a misplaced invitation, so it is neither audited nor repeated in the error."""


class LinkServicer(Servicer, LinkServiceServicer):
    """Serves LinkService. ``provider`` is None unless this is a secure cluster."""

    def __init__(self, parts: CatalogParts, provider: LinkProvider | None, reader: LinkReader) -> None:
        super().__init__(parts)
        self._provider = provider
        self._reader = reader

    @in_any_datacenter(LinkServiceStub)
    async def InviteLink(self, request: link_pb2.InviteLinkRequest, context: Any) -> link_pb2.InviteLinkResponse:
        async with self._change("invite", request.name, request.header) as caller:
            author = client_author(caller.accessor_id)
            offer = await self._require_provider().invite(request.name, tuple(request.policies), request.ttl_ns, author)
        return link_pb2.InviteLinkResponse(**asdict(offer))

    @in_any_datacenter(LinkServiceStub)
    async def AddLink(self, request: link_pb2.AddLinkRequest, context: Any) -> link_pb2.AddLinkResponse:
        async with self._change("add", request.name or _default_name(request.invitation), request.header):
            link = await self._reader.add(request.invitation, request.name, tuple(request.servers))
        return link_pb2.AddLinkResponse(link=_outbound(link))

    @in_any_datacenter(LinkServiceStub)
    async def RevokeLink(self, request: link_pb2.RevokeLinkRequest, context: Any) -> link_pb2.RevokeLinkResponse:
        async with self._change("revoke", request.name, request.header) as caller:
            await self._require_provider().revoke(request.name, client_author(caller.accessor_id))
        return link_pb2.RevokeLinkResponse()

    @in_any_datacenter(LinkServiceStub)
    async def RemoveLink(self, request: link_pb2.RemoveLinkRequest, context: Any) -> link_pb2.RemoveLinkResponse:
        async with self._change("remove", request.name, request.header):
            await self._reader.remove(request.name)
        return link_pb2.RemoveLinkResponse()

    @in_any_datacenter(LinkServiceStub)
    async def ListLinks(self, request: link_pb2.ListLinksRequest, context: Any) -> link_pb2.ListLinksResponse:
        await self._authorize(Level.READ, request.header)
        inbound = [link_pb2.LinkSummary(**asdict(each)) for each in await self._require_provider().list()]
        return link_pb2.ListLinksResponse(links=[*map(_outbound, await self._reader.list()), *inbound])

    @contextlib.asynccontextmanager
    async def _change(self, verb: str, name: str, header: common_pb2.RequestHeader) -> AsyncGenerator[Caller]:
        """Authorizes the change that the block makes, and audits its outcome."""
        if len(name) > MAX_NAME:
            raise BadRequest(f"Name: expected a DNS label of at most {MAX_NAME} characters", field="Name")
        with self._audit.record(Change(verb, "link", name), header.request_id) as recording:
            yield await self._authorize(Level.WRITE, header)
            recording.outcome = CommandOutcome(self._state.applied_index)

    async def _authorize(self, level: Level, header: common_pb2.RequestHeader) -> Caller:
        await self._reads.wait(Consistency.DEFAULT, timeout_s(header))
        caller = await self._access.caller()
        caller.require(Resource.ACL, level)
        self._require_provider()
        return caller

    def _require_provider(self) -> LinkProvider:
        if self._provider is None:
            raise Conflict(NOT_SECURE)
        return self._provider


def _default_name(invitation: str) -> str:
    """Returns the provider's datacenter, or an empty string if the invitation is corrupt."""
    try:
        return read_link_invitation(invitation).datacenter
    except BadRequest:
        return ""


def _outbound(link: LinkStatus) -> link_pb2.LinkSummary:
    return link_pb2.LinkSummary(
        name=link.name,
        direction=OUTBOUND,
        state=link.state,
        last_contact_ns=link.last_contact_ns,
        fingerprint=link.fingerprint,
        error=link.error,
    )
