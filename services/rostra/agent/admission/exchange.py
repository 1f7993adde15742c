"""The protocol of the admission port: over TLS, one line of JSON from the caller, and one back."""

from __future__ import annotations

import asyncio
import re
import ssl
from collections.abc import Callable, Sequence
from typing import Annotated, Final, TypeAlias

import msgspec
from msgspec import Struct

from rostra.common.model.admission import ClusterSecrets
from rostra.connecting.streams import open_streams, write_if_open
from rostra.errors import PermissionDenied, Unavailable

MAX_LINE_BYTES: Final = 16 * 1024
CONNECT_S: Final = 3.0
RESPONSE_S: Final = 20.0
"""Above the hold time, for which a server may wait for a leader."""
MAX_REFERRED: Final = 5


class Referred(Unavailable):
    """The host admits no nodes, and names admission ports that do. They are unverified, like any other address of a server."""

    def __init__(self, address: str, ports: Sequence[str]) -> None:
        super().__init__(f"{address}: its catalog runs on another host")
        self.ports = [each for each in ports[:MAX_REFERRED] if re.fullmatch(r"[0-9a-fA-F.:\[\]]{1,47}:[0-9]{1,5}", each)]


CONNECTED: Final = "connected"
DISCONNECTED: Final = "disconnected"
STOPPED: Final = "stopped"


class _Secret(Struct, frozen=True, kw_only=True):
    def __repr__(self) -> str:
        return f"{type(self).__name__}()"


class ShowAuthority(_Secret, frozen=True, tag="authority"):
    """Asks for the certificates of the present authority and of former ones, which are public."""

    needs_port: bool = False
    """The caller is a catalog on the same host, and asks a ``Referral`` to release the port."""


class Admit(_Secret, frozen=True, tag="admit"):
    """``key`` is the node's public key in PEM, and ``token`` the secret that it has chosen for its token."""

    invitation: str
    expires_s: Annotated[int, msgspec.Meta(ge=0, le=2**34)]
    node: str
    key: str
    token: str
    is_edge: bool = False
    signature: bytes = b""
    """Proves that the caller holds the private key. Empty before version 0.12."""


class AdmitLink(_Secret, frozen=True, tag="link"):
    """Like ``Admit``, for another cluster. The stored invitation determines the name."""

    invitation: str
    expires_s: Annotated[int, msgspec.Meta(ge=0, le=2**34)]
    key: str
    is_dry_run: bool = False
    """Only checks the request. The reader raises its command level after that, so a bad invitation changes nothing there."""


class Renew(_Secret, frozen=True, tag="renew"):
    """The report of an admitted node: ``epoch`` is that of its secrets, and None before version 0.4. With ``auto_encrypt``, it asks for a
    client's certificate with the further ``names`` and ``addresses``."""

    node: Annotated[str, msgspec.Meta(min_length=1, max_length=255, pattern=r"\A\S+\Z")]
    key: str
    token: str
    names: tuple[str, ...] = ()
    addresses: tuple[str, ...] = ()
    epoch: Annotated[int, msgspec.Meta(ge=0, le=2**62)] | None = None
    advertised: Annotated[str, msgspec.Meta(max_length=64)] = ""
    signature: bytes = b""
    quiet: bool = False
    """Only fetches: the server notes nothing, so the report confirms no epoch."""
    member_of: Annotated[str, msgspec.Meta(max_length=64)] = ""
    """The last ``AdmissionResponse.cluster``. With it, a refusal tells a new cluster from a removal."""
    replica_state: Annotated[str, msgspec.Meta(max_length=64)] = ""
    """``CONNECTED``, ``DISCONNECTED`` or ``STOPPED``. With ``quiet``, the request is a heartbeat, and fetches nothing."""


Request: TypeAlias = ShowAuthority | Admit | AdmitLink | Renew


class AdmissionResponse(_Secret, frozen=True, omit_defaults=True):
    """With an ``error``, only a referral sets ``issuers``; ``is_final``: no server would answer differently.

    A client gets ``certificate`` with the bridges, the trusted ``authority`` or two, and ``gossip_keys``. A server gets ``heritage``.
    ``servers`` has gossip addresses.

    The response to a report has an ``epoch`` only if the log has the secrets. ``authorities`` then has the fingerprints of all."""

    error: str = ""
    is_final: bool = False
    authority: str = ""
    certificate: str = ""
    gossip_keys: tuple[bytes, ...] = ()
    heritage: ClusterSecrets | None = None
    servers: tuple[str, ...] = ()
    issuers: tuple[str, ...] = ()
    """The admission ports of these servers."""
    epoch: int = 0
    authorities: tuple[bytes, ...] = ()
    is_new: bool = False
    """With the authorities: the server still waits for the beginning of its cluster."""
    knows_edges: bool = False
    """With the authorities: the server reads ``Admit.is_edge``. An older one would admit a replica as a client."""
    cluster: str = ""
    """With an ``epoch``, in the response to a report: the short ID of the cluster."""
    is_recorded: bool = False
    """In the response to a heartbeat: the state was recorded. A server of version 0.6 ignores it."""
    knows_links: bool = False
    """With the authorities: the server supports ``AdmitLink``."""
    member: str = ""
    """For a link: the name under which it reports."""
    server_ports: tuple[str, ...] = ()
    """For a link: the addresses of the server ports, in the order of ``issuers``."""


async def ask(address: str, context: ssl.SSLContext, name: str, request: Request | Callable[[bytes], Request]) -> AdmissionResponse:
    """Sends the request after the handshake has verified what ``context`` demands, with ``name`` as the name of the server. A function
    makes the request from the server's certificate, in DER. Raises ``PermissionDenied`` for a final refusal, and otherwise
    ``Unavailable``."""
    host, _, port = address.rpartition(":")
    try:
        async with asyncio.timeout(CONNECT_S):
            reader, writer = await open_streams(host.strip("[]"), int(port), ssl=context, server_hostname=name, limit=MAX_LINE_BYTES)
        try:
            if callable(request):
                request = request(writer.get_extra_info("ssl_object").getpeercert(binary_form=True))
            async with asyncio.timeout(RESPONSE_S):
                write_if_open(writer, msgspec.json.encode(request) + b"\n")
                response = msgspec.json.decode(await reader.readuntil(), type=AdmissionResponse)
        finally:
            writer.transport.abort()
    except ssl.SSLCertVerificationError as error:
        raise Unavailable(f"{address}: its certificate is refused: {error.verify_message}") from None
    except OSError as error:
        raise Unavailable(f"{address}: {error.strerror or 'no answer'}") from None
    except (EOFError, ValueError, OverflowError, RecursionError, asyncio.LimitOverrunError, msgspec.DecodeError):
        raise Unavailable(f"{address}: no answer of an admission port") from None
    return checked(address, request, response)


def checked(address: str, request: Request, response: AdmissionResponse) -> AdmissionResponse:
    """Returns the response, or raises its error like ``ask``."""
    if response.error and response.issuers:
        raise Referred(address, response.issuers)
    if response.error and isinstance(request, ShowAuthority):  # the server may be unverified, so its words are not repeated
        raise Unavailable(f"{address}: it shows no authority")
    if response.error:
        raise PermissionDenied(response.error) if response.is_final else Unavailable(f"{address}: {response.error}")
    return response
