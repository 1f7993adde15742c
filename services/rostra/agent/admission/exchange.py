"""The messages and the client of the admission port, where servers admit nodes and renew their credentials.

Each connection carries one line of JSON in each direction, over TLS. In field names, *authority* is a CA, *epoch* the generation number of
the cluster secrets, and *edge* a replica of DNS or the gateway. A *report* (``Renew``) is an admitted node's request for its current
credentials. A *link* is another cluster that may read this one.

The port does not use gRPC, which cannot connect before the CA is known, and cannot enforce per-host limits. Sixteen hosts can saturate it,
which delays admissions, renewals and rotations.
"""

import asyncio
import re
import ssl
from collections.abc import Callable, Sequence
from typing import Annotated, Final

import msgspec
from msgspec import Struct

from rostra.common.model.admission import ClusterSecrets
from rostra.connecting.streams import open_streams, write_if_open
from rostra.errors import PermissionDenied, Unavailable

MAX_LINE_BYTES: Final = 16 * 1024
CONNECT_TIMEOUT_S: Final = 3.0
RESPONSE_TIMEOUT_S: Final = 20.0
"""Exceeds ``rpc_hold_timeout``, for which a server may wait for a leader."""
MAX_REFERRALS: Final = 5


class Referred(Unavailable):
    """The host does not admit nodes, and has redirected the caller to ``ports``. These are unverified, like any other server address."""

    def __init__(self, address: str, ports: Sequence[str]) -> None:
        super().__init__(f"{address}: the catalog of this server runs on another host")
        self.ports = [each for each in ports[:MAX_REFERRALS] if re.fullmatch(r"[0-9a-fA-F.:\[\]]{1,47}:[0-9]{1,5}", each)]


CONNECTED: Final = "connected"
DISCONNECTED: Final = "disconnected"
STOPPED: Final = "stopped"


class _RedactedMessage(Struct, frozen=True, kw_only=True):
    """A message whose ``repr`` omits the fields, because they may contain secrets."""

    def __repr__(self) -> str:
        return f"{type(self).__name__}()"


class ShowAuthority(_RedactedMessage, frozen=True, tag="authority"):
    """A request for the certificates of the current and former CAs, which are public."""

    needs_port: bool = False
    """Whether the caller is a catalog on the same host that wants to bind the port. A listener that only redirects callers (``Referral``)
    then releases it."""


class Admit(_RedactedMessage, frozen=True, tag="admit"):
    """A request to admit a node. ``key`` is its public key in PEM, and ``token`` the secret that it has chosen for its token."""

    invitation: str
    expires_s: Annotated[int, msgspec.Meta(ge=0, le=2**34)]
    node: str
    key: str
    token: str
    is_edge: bool = False
    """Whether the caller is a replica: a DNS or gateway process that belongs to no node."""
    signature: bytes = b""
    """Proves that the caller holds the private key."""
    version: Annotated[str, msgspec.Meta(max_length=64)] = ""
    """The caller's version. Version 0.12 does not send it."""


class AdmitLink(_RedactedMessage, frozen=True, tag="link"):
    """A request to admit another cluster as a link. The stored invitation determines the name."""

    invitation: str
    expires_s: Annotated[int, msgspec.Meta(ge=0, le=2**34)]
    key: str
    is_dry_run: bool = False
    """Whether to only validate the request, without using the invitation."""


class Renew(_RedactedMessage, frozen=True, tag="renew"):
    """The report of an admitted node. ``epoch`` is the epoch of the secrets that it holds, or None from a link.

    With ``auto_encrypt``, this is a request for a client certificate with the additional ``names`` and ``addresses``.
    """

    node: Annotated[str, msgspec.Meta(min_length=1, max_length=255, pattern=r"\A\S+\Z")]
    key: str
    token: str
    names: tuple[str, ...] = ()
    addresses: tuple[str, ...] = ()
    epoch: Annotated[int, msgspec.Meta(ge=0, le=2**62)] | None = None
    advertised: Annotated[str, msgspec.Meta(max_length=64)] = ""
    """The address that the node advertises, for its certificate."""
    signature: bytes = b""
    quiet: bool = False
    """Whether to only fetch the credentials. The server then records nothing, so the report does not confirm the epoch."""
    member_of: Annotated[str, msgspec.Meta(max_length=64)] = ""
    """The last ``AdmissionResponse.cluster`` received. It lets a refusing server distinguish a new cluster from a removed node."""
    replica_state: Annotated[str, msgspec.Meta(max_length=64)] = ""
    """The state of a replica: ``CONNECTED``, ``DISCONNECTED`` or ``STOPPED``. With ``quiet``, the request is a heartbeat, and fetches
    nothing."""
    version: Annotated[str, msgspec.Meta(max_length=64)] = ""
    """The caller's version. Version 0.12 does not send it, so a server then looks it up in gossip."""


type Request = ShowAuthority | Admit | AdmitLink | Renew


class AdmissionResponse(_RedactedMessage, frozen=True, omit_defaults=True):
    """The response to any request.

    On failure, ``error`` is set, and ``is_final`` means that every other server would refuse too. An error with ``issuers`` is a redirect.

    A client receives ``certificate`` (with the CA's cross-certificates), one or two trusted CAs in ``authority``, and ``gossip_keys``. A
    server receives ``cluster_secrets``. ``servers`` lists gossip addresses.

    The response to a report has an ``epoch`` only if the secrets are in the replicated log. ``authorities`` then lists the fingerprints of
    the current and former CAs.
    """

    error: str = ""
    is_final: bool = False
    authority: str = ""
    certificate: str = ""
    gossip_keys: tuple[bytes, ...] = ()
    cluster_secrets: ClusterSecrets | None = msgspec.field(default=None, name="heritage")
    servers: tuple[str, ...] = ()
    issuers: tuple[str, ...] = ()
    """The admission ports of the servers."""
    epoch: int = 0
    authorities: tuple[bytes, ...] = ()
    is_new: bool = False
    """In response to ``ShowAuthority``: whether the server is still waiting for its cluster to bootstrap."""
    knows_edges: bool = False
    """In response to ``ShowAuthority``: always true. A replica of version 0.12 requires it."""
    cluster: str = ""
    """With an ``epoch``, in the response to a report: the short ID of the cluster."""
    is_recorded: bool = False
    """In the response to a heartbeat: whether the state was recorded."""
    knows_links: bool = False
    """In response to ``ShowAuthority``: always true. A linking cluster of version 0.12 requires it."""
    member: str = ""
    """For a link: the name under which it reports."""
    server_ports: tuple[str, ...] = ()
    """For a link: the addresses of the server ports, in the order of ``issuers``."""


async def send_request(
    address: str, context: ssl.SSLContext, name: str, request: Request | Callable[[bytes], Request]
) -> AdmissionResponse:
    """Sends one request to an admission port, and returns the response.

    The TLS handshake first verifies the server according to ``context``, with ``name`` as the server name. ``request`` may be a function
    that builds the request from the server's certificate, in DER. Raises ``PermissionDenied`` for a final refusal, and ``Unavailable`` for
    any other failure.
    """
    host, _, port = address.rpartition(":")
    try:
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            reader, writer = await open_streams(host.strip("[]"), int(port), ssl=context, server_hostname=name, limit=MAX_LINE_BYTES)
        try:
            if callable(request):
                request = request(writer.get_extra_info("ssl_object").getpeercert(binary_form=True))
            async with asyncio.timeout(RESPONSE_TIMEOUT_S):
                write_if_open(writer, msgspec.json.encode(request) + b"\n")
                response = msgspec.json.decode(await reader.readuntil(), type=AdmissionResponse)
        finally:
            writer.transport.abort()
    except ssl.SSLCertVerificationError as error:
        raise Unavailable(f"{address}: certificate verification failed: {error.verify_message}") from None
    except OSError as error:
        raise Unavailable(f"{address}: {error.strerror or 'no response'}") from None
    except EOFError, ValueError, OverflowError, RecursionError, asyncio.LimitOverrunError, msgspec.DecodeError:
        raise Unavailable(f"{address}: no valid response; this may not be an admission port") from None
    return raise_for_error(address, request, response)


def raise_for_error(address: str, request: Request, response: AdmissionResponse) -> AdmissionResponse:
    """Returns the response if it has no error. Otherwise raises ``PermissionDenied`` (final refusal), ``Referred`` or ``Unavailable``."""
    if response.error and response.issuers:
        raise Referred(address, response.issuers)
    if response.error and isinstance(request, ShowAuthority):  # the server may be unverified, so its error text is not passed on
        raise Unavailable(f"{address}: the server returned no CA certificate")
    if response.error:
        raise PermissionDenied(response.error) if response.is_final else Unavailable(f"{address}: {response.error}")
    return response
