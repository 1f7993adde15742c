"""TLS credentials for gRPC. A server fetches them at each handshake; a channel keeps those it was created with."""

import os
from collections.abc import Callable
from typing import Final, cast

import grpc

from rostra.agent.tls.certificates import Certificates
from rostra.agent.tls.material import Material
from rostra.config.cipher_suites import openssl_names
from rostra.config.settings import Tls

SUITES_VARIABLE: Final = "GRPC_SSL_CIPHER_SUITES"
NO_SUITE: Final = "ECDHE-PSK-CHACHA20-POLY1305"
"""A suite that needs a pre-shared key, so that no handshake succeeds with it. gRPC refuses an empty list."""


def restrict_grpc(tls: Tls) -> None:
    """Limits all gRPC in this process to the TLS versions and cipher suites that both ``tls.grpc`` and ``tls.internal_rpc`` permit.

    This must run before the first use of gRPC. Its Python binding has no such options, but its core reads an environment variable once. TLS
    1.3 has its own suites, so an empty list for TLS 1.2 leaves only TLS 1.3.
    """
    used = [each for each, is_used in ((tls.grpc, tls.grpc.is_on), (tls.internal_rpc, tls.internal_rpc.has_authority)) if is_used]
    lists = [names for each in used if (names := openssl_names(each.tls_cipher_suites))]
    lists += [() for each in used if each.tls_min_version == "tlsv1_3"]
    if not lists:
        return
    before = os.environ.get(SUITES_VARIABLE)
    os.environ[SUITES_VARIABLE] = ":".join([*(name for name in lists[0] if all(name in other for other in lists)), NO_SUITE])
    grpc.insecure_server_credentials()  # starts the core; check scripts must not inherit the variable
    if before is None:
        del os.environ[SUITES_VARIABLE]
    else:
        os.environ[SUITES_VARIABLE] = before


def server_credentials(certificates: Certificates, *, ask_clients: bool) -> grpc.ServerCredentials:
    """Creates the credentials of a listener. With ``ask_clients``, clients need a certificate from a trusted CA."""
    served = certificates.material

    def current() -> grpc.ServerCertificateConfiguration | None:
        """Returns the new configuration, or None if nothing changed. gRPC calls this on its own thread."""
        nonlocal served
        material = certificates.material
        if material is served:
            return None
        served = material
        return _configuration(material)

    # types-grpcio does not know that None is allowed.
    fetcher = cast("Callable[[], grpc.ServerCertificateConfiguration]", current)
    return grpc.dynamic_ssl_server_credentials(_configuration(served), fetcher, ask_clients)


def channel_credentials(material: Material) -> grpc.ChannelCredentials:
    """Creates the credentials for a connection to another agent: our certificate, if any, and the CAs that verify the peer."""
    return grpc.ssl_channel_credentials(material.authorities, material.key or None, material.chain or None)


def _configuration(material: Material) -> grpc.ServerCertificateConfiguration:
    return grpc.ssl_server_certificate_configuration([(material.key, material.chain)], material.authorities or None)


def listener_credentials(certificates: Certificates | None) -> grpc.ServerCredentials | None:
    """Returns the credentials of a listener with TLS; None for one without."""
    if certificates is None:
        return None
    return server_credentials(certificates, ask_clients=certificates.settings.verify_incoming)
