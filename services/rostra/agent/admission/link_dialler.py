"""Redeems an invitation to link this cluster to another one, the *provider*, at its admission port
(docs/design/admission.md#links-between-secure-clusters).

A link lets this cluster read the provider's catalog. The result is a ``ClusterLink`` record with the link's private key, the provider's CA
certificates ("authorities") and its admission ports ("issuers"). Its ``member`` is the name under which the provider knows this cluster.
Its ``hosts``, if any, replace those that the provider announces.

``hosts`` does not replace the ports, so NAT must preserve the port numbers.
"""

import re
import uuid
from collections.abc import Awaitable, Callable, Sequence
from datetime import UTC, datetime
from ssl import SSLContext

from msgspec.structs import replace

from rostra.agent.admission.environment import REAL_ENVIRONMENT, Environment
from rostra.agent.admission.exchange import AdmissionResponse, AdmitLink, Request, ShowAuthority
from rostra.agent.admission.joining_node import authorities_in
from rostra.agent.admission.link_session import INVALID_PEM, ProviderSession, send_to_any, updated_by, valid_addresses
from rostra.agent.tls.authority import fingerprint, make_key, public_part
from rostra.agent.tls.connector import CertificateNames
from rostra.catalog.links.dialling import at_hosts
from rostra.common.admission.invitation import LinkInvite
from rostra.common.model.admission import LINK_PREFIX
from rostra.common.model.links import ClusterLink, is_host
from rostra.common.net.client_tls import client_context
from rostra.dns.core.names import KEYWORDS
from rostra.errors import BadRequest, Conflict, PermissionDenied, Unavailable


class LinkDialler:
    """Contacts the admission ports of providers, for the catalog. Implements ``rostra.catalog.links.dialling.Dialler``."""

    def __init__(self, environment: Environment = REAL_ENVIRONMENT) -> None:
        self._environment = environment

    def is_keyword(self, name: str) -> bool:
        """Whether DNS would read this label as something other than a datacenter."""
        return name in KEYWORDS

    def session(self, on_failure: Callable[[], None]) -> ProviderSession:
        """Creates the object that renews a link's certificate and opens its channels. It calls ``on_failure`` when a channel cannot
        connect."""
        return ProviderSession(self._environment, on_failure)

    async def redeem(
        self, invite: LinkInvite, name: str, hosts: Sequence[str], replaced: ClusterLink | None, before_use: Callable[[], Awaitable[None]]
    ) -> ClusterLink:
        """Checks the invitation with a dry run, awaits ``before_use``, then uses the invitation and returns the new link."""
        link = _new_link(invite, name, hosts)
        provider = _InvitingProvider(self._environment, invite, link, replaced)
        request = AdmitLink(invite.secret, invite.expires_s, public_part(link.private_key.encode()).decode())
        try:
            await provider.send(replace(request, is_dry_run=True))
        except Unavailable as error:
            raise Conflict(f"cannot link to the provider: {error}. {self._describe_unused(invite)}") from None
        await before_use()
        try:
            response = await provider.send(request)
            if not re.fullmatch(LINK_PREFIX + r"[\w.-]{1,128}", response.member, re.ASCII):
                raise Unavailable("the provider's response has no valid member name")
            return updated_by(response, replace(link, member=response.member))
        except Unavailable as error:
            raise Conflict(
                f"the link was not stored: {error}. The invitation may have been used up: try again, or request a new one"
            ) from None

    def _describe_unused(self, invite: LinkInvite) -> str:
        if 0 < invite.expires_s < self._environment.date().timestamp():
            return f"The invitation expired on {datetime.fromtimestamp(invite.expires_s, UTC):%Y-%m-%d %H:%M:%S} UTC: request a new one"
        return "The invitation was not used"


class _InvitingProvider:
    """Sends requests only to provider servers that the invitation's CA verifies.

    If an existing link is being ``replaced``, one of that link's CAs must verify the server too.
    """

    def __init__(self, environment: Environment, invite: LinkInvite, link: ClusterLink, replaced: ClusterLink | None) -> None:
        self._send = environment.send
        self._fingerprint = invite.fingerprint
        self._name = link.server_name
        self._addresses = at_hosts(link.issuers, link.hosts)
        self._replaced = replaced
        self._verified: dict[str, tuple[SSLContext, bytes]] = {}
        """For each address: a TLS context with the invitation's CA, and the server certificate that the replaced link's CAs verified."""

    async def send(self, request: AdmitLink) -> AdmissionResponse:
        """Sends the request to the provider. Raises ``BadRequest`` for a refusal, and ``Unavailable`` for any other failure.

        Only a dry run is sent to several servers concurrently.
        """
        try:
            return await send_to_any(self._addresses, lambda address: self._send_to(address, request), is_sequential=not request.is_dry_run)
        except PermissionDenied as error:  # as a 403, it would blame the operator's token
            raise BadRequest(f"the provider refused the invitation: {error}", field="Invitation") from None

    async def _send_to(self, address: str, request: AdmitLink) -> AdmissionResponse:
        if address not in self._verified:
            self._verified[address] = (await self._invited_context(address), await self._known_certificate(address))
        context, known = self._verified[address]

        def for_same_server(certificate: bytes) -> Request:
            if known and certificate != known:  # the earlier connection may have been relayed to the real provider
                raise Unavailable(f"{address}: its certificate changed between two connections")
            return request

        response = await self._send(address, context, self._name, for_same_server)
        self._addresses = tuple(dict.fromkeys((address, *self._addresses)))
        return response

    async def _invited_context(self, address: str) -> SSLContext:
        response = await self._send(address, client_context(is_verified=False), self._name, ShowAuthority())
        authority = next((each for each in authorities_in(response) if fingerprint(each) == self._fingerprint), None)
        if authority is None:
            raise Unavailable(f"{address}: the server does not have the invitation's CA")
        try:
            return client_context(authorities=authority.decode())
        except INVALID_PEM:
            raise Unavailable(f"{address}: its CA certificate is invalid") from None

    async def _known_certificate(self, address: str) -> bytes:
        """Returns the server's certificate if the replaced link's CAs verify it; empty if no link is replaced."""
        if (replaced := self._replaced) is None:
            return b""
        seen = []

        def capture_certificate(certificate: bytes) -> Request:
            seen.append(certificate)
            return ShowAuthority()

        try:
            await self._send(address, client_context(authorities="".join(replaced.authorities)), replaced.server_name, capture_certificate)
        except (Unavailable, *INVALID_PEM):
            advice = f"use another -name, or first run rostra link remove {replaced.name}"
            raise Unavailable(f"link {replaced.name} already exists, and its CA cannot verify this provider: {advice}") from None
        return seen[0]


def _new_link(invite: LinkInvite, name: str, hosts: Sequence[str]) -> ClusterLink:
    """Returns a link record with a new private key. The fields that come from the provider's response are still empty."""
    server_name = CertificateNames.of(invite.datacenter, invite.domain).server
    issuers = valid_addresses(invite.addresses)
    if not (issuers and is_host(server_name)):
        raise BadRequest("the invitation has no valid address, datacenter or domain: request a new one", field="Invitation")
    return ClusterLink(
        name=name,
        id=str(uuid.uuid4()),
        private_key=make_key().decode(),
        member="",
        datacenter=invite.datacenter,
        server_name=server_name,
        authorities=(),
        issuers=issuers,
        hosts=tuple(dict.fromkeys(hosts)),
    )
