"""Finds out why a TLS connection to another agent fails. gRPC reports little more than that the socket was closed.

The check performs its own handshake with this agent's certificate and CAs. The result is a reason for the log, or the names in the
certificate of the peer for the connector.
"""

import asyncio
import contextlib
import ssl
from collections.abc import Sequence
from typing import Any, Final

from msgspec import Struct

from rostra.agent.tls.contexts import peer_check_context
from rostra.agent.tls.material import Material
from rostra.common.files.disk_threads import on_disk
from rostra.connecting.streams import open_streams

CHECK_TIMEOUT_S: Final = 5.0
REFUSAL_WAIT_S: Final = 2.0
"""How long to wait after the handshake. With TLS 1.3, a server's rejection of our certificate arrives only with the next read."""
UNTRUSTED: Final = frozenset({18, 19, 20, 21})
"""OpenSSL's error codes for a certificate chain that does not lead to a trusted CA."""


class PeerFinding(Struct, frozen=True):
    """The ``names`` in a trusted certificate, or the ``reason`` why the connection fails. Both are empty if the problem is not TLS."""

    names: Sequence[str] = ()
    reason: str = ""


async def check_peer(target: str, material: Material | None) -> PeerFinding:
    """Checks the agent at ``HOST:PORT`` with this agent's certificate (``material``), or without one."""
    host, _, port = target.rpartition(":")
    try:
        async with asyncio.timeout(CHECK_TIMEOUT_S):
            return await _handshake(host.strip("[]"), int(port), material)
    except ssl.SSLError as error:
        return PeerFinding(reason=_reason(error, material))
    except OSError, ValueError:
        return PeerFinding()


async def _handshake(host: str, port: int, material: Material | None) -> PeerFinding:
    reader, writer = await open_streams(host, port, ssl=await on_disk(peer_check_context, material))
    try:
        if material is None:
            return PeerFinding(reason="the peer uses TLS, but this agent has no certificate (tls.internal_rpc)")
        certificate = writer.get_extra_info("peercert") or {}
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(REFUSAL_WAIT_S):
                if not await reader.read(1):
                    return PeerFinding(reason=f"the peer closed the connection after the handshake: {_why_refused(material)}")
        return PeerFinding(names=_names(certificate))
    finally:
        writer.transport.abort()


def _why_refused(material: Material) -> str:
    advice = "or set tls.internal_rpc.verify_incoming = false on the peer"
    if not material.chain:
        return f"it probably requires a client certificate; give this agent tls.internal_rpc.cert_file and key_file, {advice}"
    if not material.is_for_clients:
        return f"this agent's certificate lacks the clientAuth key usage; issue it with that usage, {advice}"
    return "it probably does not trust this agent's certificate"


def _names(certificate: dict[str, Any]) -> list[str]:
    """Returns the names in a certificate. A wildcard is replaced by a name that it covers."""
    names = [name for kind, name in certificate.get("subjectAltName", ()) if kind in ("DNS", "IP Address")]
    if not names:
        names = [value for each in certificate.get("subject", ()) for kind, value in each if kind == "commonName"]
    return [f"any.{name[2:]}" if name.startswith("*.") else name for name in names]


def _reason(error: ssl.SSLError, material: Material | None) -> str:
    code = error.reason or ""
    if isinstance(error, ssl.SSLCertVerificationError):
        if error.verify_code in UNTRUSTED:
            return "the peer's certificate is not signed by a CA that this agent trusts (tls.internal_rpc.ca_file)"
        return f"failed to verify the peer's certificate: {error.verify_message}"
    if "ALERT" in code:
        if material is None:
            return "the peer uses TLS, but this agent has no certificate (tls.internal_rpc)"
        hint = "" if material.chain and material.is_for_clients else f": {_why_refused(material)}"
        return f"the peer rejected this agent's certificate ({code.lower().replace('_', ' ')}){hint}"
    if code == "WRONG_VERSION_NUMBER":
        return "the peer does not use TLS" if material is not None else ""
    return f"TLS handshake failed: {code.lower().replace('_', ' ') or error}"
