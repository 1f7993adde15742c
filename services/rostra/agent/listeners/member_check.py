"""Restricts the internal listeners of a secure cluster to its members.

A certificate stays valid after its node is removed, so TLS alone is not enough. From each caller's certificate this module derives a
*claim* (node name and public key), which a catalog must confirm. Claims are rechecked while calls are open, and the calls of a removed node
are cancelled. A *link* is another cluster, which may call only the discovery methods. An *authority* is a CA.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from typing import Any, Final

import grpc
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec
from grpc import aio

from rostra.agent.tls.authority import has_issued, key_digest
from rostra.agent.tls.certificates import Certificates
from rostra.agent.tls.peer_names import has_name
from rostra.common.listener.gate import Refusals
from rostra.common.listener.link_rules import LINK_METHODS, ONLY_DISCOVERY, REVOKED
from rostra.common.listener.who_may_call import ListenerKind
from rostra.common.model.admission import LINK_HOST, MAX_CLAIMS, NODE_URI
from rostra.common.role_clients.calls import response_of
from rostra.common.rpc.caller import LINK, LinkMark
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.wrapping import behaviour_of, refuse, with_behaviour
from rostra.errors import NotServed, PermissionDenied, RostraError, Unavailable
from rostra.v1.catalog_stream_pb2 import CheckMembersRequest, CheckMembersResponse, MemberClaim
from rostra.v1.catalog_stream_pb2_grpc import CatalogStreamServiceStub

POLL_INTERVAL_S: Final = 1.0
REQUEST_TIMEOUT_S: Final = 5.0
REMOVED: Final = (
    "Permission denied: this node was removed from the cluster, or the servers have bootstrapped a new one: "
    "its certificate key does not match any member"
)
UNKNOWN: Final = "cannot currently verify that this node is a member of the cluster"

type CallCatalog = Callable[[Callable[[aio.Channel], Awaitable[CheckMembersResponse]]], Awaitable[CheckMembersResponse]]


class _CertificateHolder:
    """The caller that presents one certificate, and its open calls."""

    __slots__ = ("as_link", "as_server", "authorities", "calls", "claim", "index", "is_removed", "pem")

    def __init__(self, pem: bytes, *, as_server: bool, as_link: bool) -> None:
        self.pem = pem
        self.as_link = as_link
        """Whether the certificate has the name of a link."""
        self.as_server = as_server
        """Whether the certificate has the name of a server."""
        self.authorities = b""
        """The CA certificates that were trusted when ``claim`` was derived."""
        self.claim: MemberClaim | None = None
        """The claim that the catalog must confirm, or None if the certificate alone is sufficient."""
        self.index: int | None = None
        """The catalog's index when it last confirmed the claim."""
        self.is_removed = False
        """Whether an up-to-date catalog has refused the claim. After any other refusal, membership is only unknown."""
        self.calls: set[asyncio.Timeout] = set()
        """One timeout for each open call. Making it expire cancels the call."""

    @property
    def link(self) -> str:
        """The member name of a link; empty for a node."""
        return self.claim.node if self.as_link and self.claim is not None else ""


class MemberCheck:
    """Checks each certificate at its first call, and periodically while it has open calls, between ``start`` and ``stop``.

    ``own`` has the trusted CAs. ``call_catalog`` calls its argument with a channel to a catalog.
    """

    def __init__(self, own: Certificates, server_name: str, call_catalog: CallCatalog, poll_interval_s: float = POLL_INTERVAL_S) -> None:
        self._own = own
        self._own_key = _key_of(x509.load_pem_x509_certificate(own.material.chain))
        self._server_name = server_name
        self._call_catalog = call_catalog
        self._poll_interval_s = poll_interval_s
        self._holders: dict[bytes, _CertificateHolder] = {}
        """The accepted callers, by certificate."""
        self._watch: asyncio.Task[None] | None = None

    async def start(self) -> None:
        self._watch = asyncio.create_task(self._recheck_periodically(), name="listener member check")

    async def stop(self) -> None:
        if self._watch is not None:
            self._watch.cancel()

    def guard(self, handlers: Handlers, listener: ListenerKind, for_links: Callable[[], Handlers] | None = None) -> Handlers:
        """Returns ``handlers`` restricted to members. ``for_links`` returns the methods for linked clusters; if None, they get none."""
        refusals = Refusals(listener)
        return Handlers({path: self._guard_method(path, handler, refusals, for_links) for path, handler in handlers.methods.items()})

    def _guard_method(
        self, path: str, handler: Any, refusals: Refusals, for_links: Callable[[], Handlers] | None
    ) -> grpc.RpcMethodHandler[Any, Any]:
        behaviour = behaviour_of(handler)

        async def serve(request: Any, context: Any) -> Any:
            properties = context.auth_context()
            pem = properties["x509_pem_cert"][0]
            holder = self._holders.get(pem) or await self._admit(
                _CertificateHolder(pem, as_server=has_name(properties, self._server_name), as_link=has_name(properties, LINK_HOST))
            )
            if self._holders.get(pem) is not holder:
                error: RostraError = NotServed(UNKNOWN)
            else:
                method = await method_for_link(holder, context) if holder.as_link else behaviour
                call = asyncio.timeout(None)
                try:
                    async with call:
                        holder.calls.add(call)
                        return await (method(request, context) if handler.unary_unary else write_all(method, request, context))
                except TimeoutError:
                    if not call.expired():
                        raise
                finally:
                    holder.calls.discard(call)
                error = Unavailable(UNKNOWN)
            if holder.is_removed:
                refusals.report(path, "a member of the cluster", context, link=holder.link)
                error = PermissionDenied(REVOKED if holder.as_link else REMOVED)
            return await refuse(path, error, context)

        async def method_for_link(holder: _CertificateHolder, context: Any) -> Any:
            """Marks the call as a link's and returns the method that serves it, or refuses the call."""
            if for_links is None or path not in LINK_METHODS or holder.claim is None:
                refusals.report(path, "a node of this cluster", context, link=holder.link)
                return await refuse(path, PermissionDenied(ONLY_DISCOVERY), context)
            LINK.set(LinkMark(holder.link, holder.claim.key.hex()))
            return behaviour_of(for_links().methods[path])

        async def write_all(method: Any, request: Any, context: Any) -> None:
            async with contextlib.aclosing(method(request, context)) as messages:
                async for message in messages:
                    await context.write(message)

        async def stream(request: Any, context: Any) -> AsyncIterator[Any]:
            """Serves a stream by writing instead of yielding, so that the call can be cancelled even while its caller is not reading."""
            await serve(request, context)
            return
            yield  # type: ignore[unreachable] # the listener expects a generator

        return with_behaviour(handler, serve, stream)

    async def _admit(self, holder: _CertificateHolder) -> _CertificateHolder:
        """Checks a new certificate, and returns its holder. The holder is added to ``_holders`` unless it is refused."""
        self._make_claim(holder)
        if holder.claim is not None and await self._find_refused([holder]):
            return holder
        return self._holders.setdefault(holder.pem, holder)

    async def _recheck_periodically(self) -> None:
        while True:
            await asyncio.sleep(self._poll_interval_s)
            self._holders = {pem: holder for pem, holder in self._holders.items() if holder.calls}
            holders = list(self._holders.values())
            for holder in holders:
                if holder.authorities != self._own.material.authorities:
                    self._make_claim(holder)
                    await asyncio.sleep(0)
            if claiming := [holder for holder in holders if holder.claim is not None]:
                # An empty request returns the catalog's index. Claims are sent again only if that has changed.
                response = await self._check_claims(())
                due = [holder for holder in claiming if holder.index is None or (response is not None and holder.index != response.index)]
                for first in range(0, len(due), MAX_CLAIMS):
                    for holder in await self._find_refused(due[first : first + MAX_CLAIMS]):
                        del self._holders[holder.pem]
                        for call in holder.calls:
                            call.reschedule(0)
                    await asyncio.sleep(0)

    def _make_claim(self, holder: _CertificateHolder) -> None:
        """Derives the holder's claim from its certificate.

        A server whose certificate comes directly from a trusted CA needs no claim. It has that CA's key and could sign any certificate, so
        only retiring the CA excludes it. A certificate that version 0.3 has stored names no node.
        """
        holder.authorities = self._own.material.authorities
        try:
            certificate = x509.load_pem_x509_certificate(holder.pem)
            key, node = _key_of(certificate), next(_nodes_in(certificate), "")
        except ValueError, UnsupportedAlgorithm, x509.DuplicateExtension, x509.UnsupportedGeneralNameType, x509.InvalidVersion:
            claim: MemberClaim | None = MemberClaim()
        else:
            if holder.as_link:
                claim = MemberClaim(key=key, node=node, as_link=True)
            elif key == self._own_key:
                claim = None
            elif not any(_is_proven_issuer(each, certificate) for each in x509.load_pem_x509_certificates(holder.authorities)):
                claim = MemberClaim(key=key, as_server=holder.as_server)
            else:
                claim = None if holder.as_server else MemberClaim(key=key, node=node, is_unnamed=not node)
        if claim != holder.claim:
            holder.claim, holder.index = claim, None

    async def _find_refused(self, holders: Sequence[_CertificateHolder]) -> list[_CertificateHolder]:
        """Sends the holders' claims to the catalog, and returns the refused holders. If it does not respond, its last decision stands."""
        response = await self._check_claims([holder.claim for holder in holders if holder.claim is not None])
        if response is None:
            return [holder for holder in holders if holder.index is None]
        refused = [holders[position] for position in response.refused]
        for holder in holders:
            holder.index = response.index
        for holder in refused:
            holder.is_removed = response.is_certain
        return refused

    async def _check_claims(self, claims: Sequence[MemberClaim]) -> CheckMembersResponse | None:
        request = CheckMembersRequest(claims=claims)
        try:
            return await self._call_catalog(
                lambda channel: response_of(CatalogStreamServiceStub(channel).CheckMembers(request, timeout=REQUEST_TIMEOUT_S))
            )
        except RostraError:
            return None


def _key_of(certificate: x509.Certificate) -> bytes:
    """Returns the digest of the certificate's public key, or empty bytes for a key type that nodes do not use."""
    key = certificate.public_key()
    return key_digest(key) if isinstance(key, ec.EllipticCurvePublicKey) else b""


def _nodes_in(certificate: x509.Certificate) -> Iterator[str]:
    for extension in certificate.extensions:
        if isinstance(extension.value, x509.SubjectAlternativeName):
            uris = extension.value.get_values_for_type(x509.UniformResourceIdentifier)
            yield from (uri.removeprefix(NODE_URI) for uri in uris if uri.startswith(NODE_URI))


def _is_proven_issuer(authority: x509.Certificate, certificate: x509.Certificate) -> bool:
    try:
        return has_issued(authority, certificate)
    except UnsupportedAlgorithm:
        return False
