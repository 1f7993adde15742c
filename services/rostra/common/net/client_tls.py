"""TLS contexts for clients: health checks, logins, and requests to other agents.

``ssl.create_default_context`` is not used, because it refuses a CA certificate without a key usage (``VERIFY_X509_STRICT``), which plain
``openssl req -x509`` makes. Consul accepts such a CA.
"""

import os
import ssl
import warnings
from collections.abc import Sequence
from contextlib import suppress
from typing import Final, Protocol

VERIFY_FLAGS: Final = ssl.VERIFY_X509_TRUSTED_FIRST | ssl.VERIFY_X509_PARTIAL_CHAIN
"""Every given certificate is a trusted CA, even an intermediate one, as in Consul."""
_SERVICE_CIPHERS: Final = "ECDHE+AESGCM:ECDHE+CHACHA20:ECDHE+AES:DHE+AES:kRSA+AES:3DES:!aNULL:!eNULL:!aDSS:!PSK:!SRP"


class OwnTls(Protocol):
    """A source of TLS contexts that present the client's own certificate. ``server_name``, if set, is the name that the server must
    have."""

    server_name: str

    def context(self, *, is_verified: bool, protocols: tuple[str, ...], checks_name: bool = True) -> ssl.SSLContext: ...


def client_context(
    *, is_verified: bool = True, ca_file: str = "", ca_path: str = "", authorities: str = "", protocols: Sequence[str] = ()
) -> ssl.SSLContext:
    """Returns a client context that trusts the CAs in ``ca_file``, in all files of ``ca_path`` and in the PEM text ``authorities``.

    If none is given, it trusts the system's CAs. If ``is_verified`` is False, it accepts any certificate. Raises ``OSError`` for an
    unreadable file.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.verify_flags = VERIFY_FLAGS
    if protocols:
        context.set_alpn_protocols(list(protocols))
    if ca_file or ca_path or authorities:
        # Python takes only ASCII as PEM text, but the comments between certificates can have any letters.
        pem = authorities.encode("ascii", "ignore").decode() + "\n" if authorities else None
        context.load_verify_locations(ca_file or None, ca_path or None, pem)
        _trust_directory(context, ca_path)
    elif is_verified:
        context.load_default_certs()
    if not is_verified:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    return context


def accept_old_services(context: ssl.SSLContext) -> None:
    """Relaxes the context, so that a health check can connect to the same legacy services as Consul's checks. With verification, keys need
    1,024 bits, and signatures with MD5 or SHA-1 are refused; OpenSSL counts the handshake of TLS 1.0 and 1.1 as such a signature. Without
    verification, nothing is refused."""
    is_verified = context.verify_mode is not ssl.CERT_NONE
    context.set_ciphers(f"{_SERVICE_CIPHERS}:@SECLEVEL={int(is_verified)}")
    context.options |= ssl.OP_LEGACY_SERVER_CONNECT  # servers without RFC 5746
    if not is_verified:
        with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
            context.minimum_version = ssl.TLSVersion.TLSv1


def _trust_directory(context: ssl.SSLContext, path: str) -> None:
    """Trusts the certificates in all files of the directory. OpenSSL itself only finds files named by a hash of their subject. Files
    without a certificate are skipped."""
    for directory, _, names in os.walk(path):  # an empty path yields nothing
        for name in names:
            with suppress(OSError):
                context.load_verify_locations(os.path.join(directory, name))
