"""TLS credentials for gRPC. A server fetches them at each handshake; a channel keeps those it was created with."""

from __future__ import annotations

from collections.abc import Callable
from typing import cast

import grpc

from rostra.common.tls.certificates import Certificates
from rostra.common.tls.material import Material


def server_credentials(certificates: Certificates, *, ask_clients: bool) -> grpc.ServerCredentials:
    """Creates the credentials of a door. With ``ask_clients``, clients need a certificate from a trusted authority."""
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
    """Creates the credentials for a connection to another agent: our certificate, and the authorities that the peer's must come from."""
    return grpc.ssl_channel_credentials(material.authorities, material.key, material.chain)


def _configuration(material: Material) -> grpc.ServerCertificateConfiguration:
    return grpc.ssl_server_certificate_configuration([(material.key, material.chain)], material.authorities or None)
