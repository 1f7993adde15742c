"""Creates ``ssl`` contexts for HTTPS, DNS over TLS and health checks, which follow reloads, and for probing another agent. ``Material`` is
the PEM data of a certificate chain, its key and the trusted CAs ("authorities")."""

import ssl
from collections.abc import Sequence
from functools import partial
from typing import Any, Final

from rostra.agent.tls.certificates import Certificates
from rostra.agent.tls.material import Material
from rostra.common.files.memory_files import memory_file
from rostra.common.net.client_tls import accept_old_services, client_context
from rostra.config.cipher_suites import openssl_names
from rostra.errors import ConfigError

MIN_VERSIONS: Final = {
    "tls_auto": ssl.TLSVersion.TLSv1_2,
    "tlsv1_2": ssl.TLSVersion.TLSv1_2,
    "tlsv1_3": ssl.TLSVersion.TLSv1_3,
}


def server_context(certificates: Certificates, *, protocols: Sequence[str], ask_clients: bool) -> ssl.SSLContext:
    """Creates the context of an asyncio listener. It passes each connection to an inner context, which is replaced when the
    certificates change.

    A server-name callback would be too late: OpenSSL has then resumed the session, even for a client whose CA was removed.
    """
    build = partial(_server, certificates, protocols, ask_clients=ask_clients)
    loaded = certificates.material
    inner = build(loaded)
    certificates.checks.append(build)

    class ReloadingContext(ssl.SSLContext):
        def wrap_bio(self, *arguments: Any, **options: Any) -> ssl.SSLObject:
            nonlocal loaded, inner
            if certificates.material is not loaded:
                inner = build(certificates.material)
                loaded = certificates.material
            return inner.wrap_bio(*arguments, **options)

    return ReloadingContext(ssl.PROTOCOL_TLS_SERVER)


def _server(certificates: Certificates, protocols: Sequence[str], material: Material, *, ask_clients: bool) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    _restrict(context, certificates)
    context.set_alpn_protocols(list(protocols))
    try:
        load_certificate(context, material)
        if ask_clients:
            context.verify_mode = ssl.CERT_REQUIRED
            context.load_verify_locations(cadata=material.authorities.decode("ascii", "ignore"))
    except OSError as error:
        raise ConfigError([f"{certificates.section}: cannot load {certificates.settings.cert_file}, its key or the CAs: {error}"]) from None
    return context


def _restrict(context: ssl.SSLContext, certificates: Certificates) -> None:
    context.minimum_version = MIN_VERSIONS[certificates.settings.tls_min_version]
    if suites := openssl_names(certificates.settings.tls_cipher_suites):
        context.set_ciphers(":".join(("@SECLEVEL=2", *suites)))  # the level is part of Python's own list


class AgentTls:
    """The TLS contexts for health checks that present the agent's certificate, and trust its CAs if it has any."""

    def __init__(self, certificates: Certificates, server_name: str) -> None:
        self.server_name = server_name
        self._certificates = certificates
        self._material = certificates.material
        self._contexts: dict[tuple[bool, tuple[str, ...], bool], ssl.SSLContext] = {}

    def context(self, *, is_verified: bool, protocols: tuple[str, ...], checks_name: bool = True) -> ssl.SSLContext:
        """Returns the same context until the certificates change."""
        material = self._certificates.material
        if material is not self._material:
            self._material, self._contexts = material, {}
        if (is_verified, protocols, checks_name) not in self._contexts:
            context = client_context(
                is_verified=is_verified, authorities=material.authorities.decode("ascii", "ignore"), protocols=protocols
            )
            context.check_hostname = is_verified and checks_name
            accept_old_services(context)
            _restrict(context, self._certificates)
            load_certificate(context, material)
            self._contexts[is_verified, protocols, checks_name] = context
        return self._contexts[is_verified, protocols, checks_name]


def peer_check_context(material: Material | None) -> ssl.SSLContext:
    """Creates a context to read the certificate of another agent. It accepts any name, but only from trusted CAs. Without
    ``material``, it accepts any certificate."""
    if material is None:
        return client_context(is_verified=False, protocols=["h2"])
    context = client_context(authorities=material.authorities.decode("ascii", "ignore"), protocols=["h2"])
    context.check_hostname = False
    load_certificate(context, material)
    return context


def load_certificate(context: ssl.SSLContext, material: Material) -> None:
    """Loads the certificate and key into the context, if there are any. OpenSSL requires files, so the checked bytes are written
    to files in memory."""
    if not material.chain:
        return
    with memory_file(material.chain) as chain, memory_file(material.key) as key:
        context.load_cert_chain(chain, key)
