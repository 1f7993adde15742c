"""Determines from a caller's certificate whether it is a server, another agent, or a process of this node.

Without ``verify_server_hostname``, names prove nothing: a server may have any name, and all agents may share one certificate.
"""

import re
from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Final

lazy from cryptography import x509
lazy from cryptography.exceptions import UnsupportedAlgorithm

from rostra.agent.tls.certificates import ProcessCertificates
from rostra.agent.tls.connector import CertificateNames
from rostra.common.listener.who_may_call import Peer

type Properties = Mapping[str, Sequence[bytes]]
"""gRPC's ``auth_context`` of a call. It is empty unless the listener has demanded a certificate, and has verified it."""

_FIRST_IN_PEM: Final = re.compile(rb"-----BEGIN CERTIFICATE-----([^-]+)-----END CERTIFICATE-----")


class PeerNames:
    """Classifies the callers of the internal gRPC listeners by their certificates."""

    def __init__(self, certificates: ProcessCertificates, names: CertificateNames) -> None:
        self._certificates = certificates.internal_rpc
        self._names = names
        self._own: set[bytes] = set()
        """Every certificate that this process has had, because the processes of a node do not all reload at the same moment."""
        self._remember_own_certificate()
        certificates.when_changed.append(self._remember_own_certificate)

    @property
    def can_authenticate(self) -> bool:
        """Whether certificates reliably identify servers: every caller must present one, and only servers have a server's name.

        Without ``verify_server_hostname``, a server may have any name, and a client may have a server's.
        """
        own = self._certificates
        return own is not None and own.settings.verify_incoming and own.settings.verify_server_hostname

    def proves(self, peer: Peer, properties: Properties) -> bool:
        """Whether the caller's certificate proves that it is this kind of peer."""
        if has_name(properties, self._names.server):
            return True
        if peer is not Peer.SERVER and any(_first_certificate(pem) in self._own for pem in properties.get("x509_pem_cert", ())):
            return True
        return peer in (Peer.GOSSIP_MEMBER, Peer.AGENT) and has_name(properties, self._names.client)

    def has_own_key(self, properties: Properties) -> bool:
        """Whether the caller's certificate is for the key of this process. The handshake has proved that the caller holds it."""
        own = self._certificates
        return own is not None and any(_have_same_key(pem, own.material.chain) for pem in properties.get("x509_pem_cert", ()))

    def _remember_own_certificate(self) -> None:
        if self._certificates is not None and (own := _first_certificate(self._certificates.material.chain)):
            self._own.add(own)


def has_name(properties: Properties, name: str) -> bool:
    """Whether the caller's certificate is valid for ``name``.

    The rules are those that gRPC uses when connecting, so that a server can use the same certificate in both directions. A wildcard covers
    one label, and the common name counts only if there are no alternative names.
    """
    has_alternatives = bool(properties.get("x509_subject_alternative_name"))
    found = properties.get("peer_dns" if has_alternatives else "x509_common_name", ())
    wanted = name.lower().encode()
    return bool(name) and any(each.lower().removesuffix(b".") in (wanted, b"*." + wanted.partition(b".")[2]) for each in found)


@lru_cache(maxsize=32)
def _have_same_key(pem: bytes, other: bytes) -> bool:
    try:
        return x509.load_pem_x509_certificate(pem).public_key() == x509.load_pem_x509_certificate(other).public_key()
    except ValueError, UnsupportedAlgorithm, x509.InvalidVersion:
        return False


def _first_certificate(pem: bytes) -> bytes:
    """Returns the base64 of the first certificate without line breaks, or empty bytes if there is none."""
    found = _FIRST_IN_PEM.search(pem)
    return b"".join(found[1].split()) if found else b""
