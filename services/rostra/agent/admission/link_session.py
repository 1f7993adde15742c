"""Renews the certificate of a link, and opens gRPC channels with it (docs/design/admission.md#links-between-secure-clusters).

A link lets this cluster read another one, the *provider*. A *report* is a signed request to the provider's admission port, which returns a
new certificate, the provider's CAs ("authorities") and the addresses of its admission ports ("issuers") and server ports. These responses
are untrusted input.

The link's key signs the report, so an expired certificate does not prevent recovery. The certificate stays in memory, so a server that
restarts needs the provider's admission port and a leader there before it can read again. The provider's last cluster ID is also kept only
in memory. If the provider restarts empty and the reader restarts too, the provider must recognize its loss from its scheduled backups.
"""

import weakref
from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from typing import Final, NamedTuple

import grpc
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from grpc import aio
from msgspec.structs import replace

from rostra.agent.admission import servers
from rostra.agent.admission.environment import Environment
from rostra.agent.admission.exchange import AdmissionResponse, Renew
from rostra.agent.admission.joining_node import authorities_in
from rostra.agent.admission.signatures import signed
from rostra.agent.tls.authority import public_part, read_public_key
from rostra.agent.tls.channel import RenewableChannel
from rostra.agent.tls.lifetimes import BACKDATED
from rostra.catalog.links.dialling import at_hosts
from rostra.common.model.links import MAX_ADDRESSES, ClusterLink, is_address, printable
from rostra.common.net.client_tls import client_context
from rostra.common.rpc.channels import connect_to_provider
from rostra.common.rpc.first_response import first_response
from rostra.common.rpc.targets import host_name
from rostra.errors import NoPath, PermissionDenied, RostraError, Unavailable

NEXT_SERVER_DELAY_S: Final = 1.5
"""How long to wait for a response before also trying the next server. A report takes three round trips."""
REQUEST_TIMEOUT_S: Final = 8.0
"""The time limit for trying all servers. It exceeds ``rpc_hold_timeout``, after which a server responds that it has no leader."""
INVALID_PEM: Final = (ValueError, OSError, UnsupportedAlgorithm, x509.InvalidVersion)


class _Credentials(NamedTuple):
    link: ClusterLink
    chain: str
    certificate: x509.Certificate


class ProviderSession:
    """One catalog's certificate for one link, kept only in memory, and the channels that use it. They trust only the link's CAs. Implements
    ``rostra.catalog.links.dialling.LinkSession``."""

    def __init__(self, environment: Environment, on_failure: Callable[[], None]) -> None:
        self.generation = 0
        """Counts the changes of the certificate and of the trusted CAs. It is 0 until the first certificate arrives."""
        self._environment = environment
        self._on_failure = on_failure
        self._credentials: _Credentials | None = None
        self._channels: weakref.WeakSet[RenewableChannel] = weakref.WeakSet()
        self._last_address = ""
        """The admission port that responded last. It is tried first."""
        self._cluster = ""
        """The provider's last cluster ID. It lets a provider that has lost its data distinguish this link from a revoked one."""

    async def report(self, link: ClusterLink, *, is_quiet: bool) -> ClusterLink:
        """Sends a report, and returns the link with the provider's current CAs and addresses.

        With ``is_quiet``, the provider does not record the report. Raises ``PermissionDenied`` if the provider refuses the link, and
        ``Unavailable`` for any other failure.
        """
        key = link.private_key.encode()
        try:
            context = client_context(authorities="".join(link.authorities))
            report = Renew(link.member, public_part(key).decode(), token="", quiet=is_quiet, member_of=self._cluster)
            read_public_key(report.key.encode())
        except (*INVALID_PEM, RostraError):
            raise Unavailable("the link's stored key or CA is corrupt: remove the link, and add it again") from None

        async def send_to(address: str) -> AdmissionResponse:
            response = await self._environment.send(address, context, link.server_name, partial(signed, report, key))
            _credentials_in(response, link)
            self._last_address = address
            self._cluster = response.cluster
            return response

        addresses = sorted(at_hosts(link.issuers, link.hosts), key=lambda address: address != self._last_address)
        credentials = _credentials_in(await send_to_any(addresses, send_to), link)
        self._adopt_credentials(credentials)
        return credentials.link

    def connect(self, address: str) -> aio.Channel:
        """Opens a channel to a server of the provider. Raises ``NoPath`` until a report has returned a certificate."""
        if self._credentials is None:
            raise NoPath
        channel = RenewableChannel(partial(self._open, address), self._on_failure)
        self._channels.add(channel)
        return channel

    def _adopt_credentials(self, new: _Credentials) -> None:
        """Switches to the new credentials if the current ones are outdated, and reconnects the channels that need it.

        Each report returns a new certificate, but switching requires new connections. A certificate is therefore used for half its
        lifetime.
        """
        is_replaced = self._credentials is None or _is_outdated(self._credentials, new)
        if is_replaced:
            self._credentials = new
            self.generation += 1
        for channel in tuple(self._channels):
            # gRPC waits up to two minutes between lookups of a name that does not resolve, so a failed channel is replaced too.
            if is_replaced or channel.get_state() is grpc.ChannelConnectivity.TRANSIENT_FAILURE:
                channel.renew()

    def _open(self, address: str) -> aio.Channel:
        assert self._credentials is not None, "connect has checked it"
        link, chain, _ = self._credentials
        credentials = grpc.ssl_channel_credentials("".join(link.authorities).encode(), link.private_key.encode(), chain.encode())
        return connect_to_provider(address, credentials, link.server_name)


async def send_to_any(
    addresses: Sequence[str], send_to: Callable[[str], Awaitable[AdmissionResponse]], *, is_sequential: bool = False
) -> AdmissionResponse:
    """Tries the addresses in order, and returns the first response.

    Unless ``is_sequential``, a slow server does not delay the next attempt for long. Raises ``PermissionDenied`` for the first final
    refusal, and ``Unavailable`` for any other failure.
    """
    reasons = {address: f"{address}: no response" for address in addresses}

    async def try_address(address: str) -> AdmissionResponse | PermissionDenied:
        try:
            return await servers.first_response([address], send_to)  # follows a referral to the catalog's host
        except PermissionDenied as refusal:
            return refusal
        except Unavailable as error:
            reasons[address] = str(error)
            raise

    next_after_s = REQUEST_TIMEOUT_S if is_sequential else min(NEXT_SERVER_DELAY_S, REQUEST_TIMEOUT_S / (len(addresses) + 2))
    try:
        result = await first_response(
            [partial(try_address, each) for each in addresses], next_after_s=next_after_s, within_s=REQUEST_TIMEOUT_S
        )
    except RostraError:
        raise Unavailable(printable("; ".join(sorted(set(reasons.values()))) or "no known address for the provider")) from None
    if isinstance(result, PermissionDenied):
        raise PermissionDenied(printable(str(result)))
    return result


def updated_by(response: AdmissionResponse, link: ClusterLink) -> ClusterLink:
    """Returns the link with the CAs and addresses of a response. Host names from the invitation are kept, because they can outlive
    all announced IP addresses. Raises ``Unavailable``."""
    authorities = tuple(each.decode() for each in authorities_in(response))
    if not authorities:
        raise Unavailable("the provider's response has no valid CA certificate")
    issuers = valid_addresses(response.issuers)
    return replace(
        link,
        authorities=authorities,
        issuers=valid_addresses((*issuers, *filter(host_name, link.issuers))) if issuers else link.issuers,
        servers=valid_addresses(response.server_ports) or link.servers,
    )


def valid_addresses(addresses: Iterable[str]) -> tuple[str, ...]:
    """Returns the valid addresses in a fixed order, so that another order causes no write."""
    return tuple(sorted(set(filter(is_address, addresses)))[:MAX_ADDRESSES])


def _credentials_in(response: AdmissionResponse, link: ClusterLink) -> _Credentials:
    """Extracts the link's new credentials from a response. Raises ``Unavailable`` if the response is unusable."""
    try:
        certificate = x509.load_pem_x509_certificates(response.certificate.encode())[0]
        key = certificate.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
        if key == public_part(link.private_key.encode()) and certificate.not_valid_before_utc < certificate.not_valid_after_utc:
            return _Credentials(updated_by(response, link), response.certificate, certificate)
    except INVALID_PEM:
        pass
    raise Unavailable("the provider's response has no valid certificate for this link")


def _is_outdated(old: _Credentials, new: _Credentials) -> bool:
    """Whether ``old`` must be replaced: the CAs have changed, half its lifetime has passed, or the provider's clock was set back.

    Only the dates of the two certificates are compared, so the local clock does not matter. Each is valid from ``BACKDATED`` before it was
    issued.
    """
    shift = abs(new.certificate.not_valid_before_utc - old.certificate.not_valid_before_utc)
    lifetime = old.certificate.not_valid_after_utc - old.certificate.not_valid_before_utc - BACKDATED
    is_ahead = new.certificate.not_valid_before_utc < old.certificate.not_valid_before_utc and shift >= BACKDATED
    return new.link.authorities != old.link.authorities or shift >= lifetime / 2 or is_ahead
