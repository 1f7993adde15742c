"""Client of ``LinkService``, which manages links between secure clusters. Takes and returns domain values.

A link lets one cluster (the reader) read from another (the provider). It is outbound at the reader and inbound at the provider.
"""

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from rostra.common.role_clients.calls import RetryPolicy, ServerClient
from rostra.v1 import link_pb2
from rostra.v1.link_pb2_grpc import LinkServiceStub

OUTBOUND: Final = "outbound"
INBOUND: Final = "inbound"
ADD_TIMEOUT_S: Final = 40.0
"""Longer than the time for which the server tries to reach the provider, so that its error reaches the caller."""


class LinkSummary(Struct, frozen=True):
    """One link, without secrets. ``link.proto`` describes the fields."""

    name: str
    direction: str
    state: str
    last_contact_ns: int = 0
    policies: tuple[str, ...] = ()
    fingerprint: str = ""
    error: str = ""


class LinkOffer(Struct, frozen=True):
    """A new invitation for a reader. Its text contains a secret."""

    invitation: str
    expires_ns: int
    warnings: tuple[str, ...] = ()


class LinkClient(ServerClient):
    """Creates, lists and removes links."""

    stub = LinkServiceStub

    async def invite(self, name: str, policies: Sequence[str], ttl_ns: int) -> LinkOffer:
        request = link_pb2.InviteLinkRequest(name=name, policies=policies, ttl_ns=ttl_ns)
        response = await self._call("InviteLink", request, RetryPolicy.NEVER)
        return LinkOffer(response.invitation, response.expires_ns, tuple(response.warnings))

    async def add(self, invitation: str, name: str, servers: Sequence[str]) -> LinkSummary:
        request = link_pb2.AddLinkRequest(invitation=invitation, name=name, servers=servers)
        return _summary((await self._call("AddLink", request, RetryPolicy.NEVER, timeout_s=ADD_TIMEOUT_S)).link)

    async def revoke(self, name: str) -> None:
        await self._call("RevokeLink", link_pb2.RevokeLinkRequest(name=name), RetryPolicy.NEVER)

    async def remove(self, name: str) -> None:
        await self._call("RemoveLink", link_pb2.RemoveLinkRequest(name=name), RetryPolicy.NEVER)

    async def links(self) -> list[LinkSummary]:
        response = await self._call("ListLinks", link_pb2.ListLinksRequest())
        return [_summary(each) for each in response.links]


def _summary(message: link_pb2.LinkSummary) -> LinkSummary:
    return LinkSummary(
        name=message.name,
        direction=message.direction,
        state=message.state,
        last_contact_ns=message.last_contact_ns,
        policies=tuple(message.policies),
        fingerprint=message.fingerprint,
        error=message.error,
    )
