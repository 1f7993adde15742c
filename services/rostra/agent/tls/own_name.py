"""Checks at startup that other agents will accept this process's certificate, if ``verify_server_hostname`` is on only by default."""

lazy from cryptography import x509

from rostra.agent.tls.certificates import ProcessCertificates
from rostra.agent.tls.connector import CertificateNames
from rostra.agent.tls.peer_names import has_name
from rostra.config import Loaded
from rostra.config.roles import SERVER_ROLES
from rostra.config.tls import VERIFIES_NAMES, WITH_AUTHORITY
from rostra.errors import ConfigError


def require_own_name(loaded: Loaded, certificates: ProcessCertificates, datacenter: str) -> None:
    """Raises ``ConfigError`` if the process listens for other agents, and its certificate lacks the name that they expect."""
    settings, own = loaded.settings, certificates.internal_rpc
    has_listener = "consensus" in settings.roles.run or settings.roles.grpc_addr
    if loaded.origins[VERIFIES_NAMES] != WITH_AUTHORITY or own is None or not own.settings.is_on or not has_listener or not datacenter:
        return
    names = CertificateNames.of(datacenter, settings.dns.domain)
    accepted = (names.client, names.server) if SERVER_ROLES.isdisjoint(settings.roles.run) or settings.roles.observer else (names.server,)
    properties = _properties(x509.load_pem_x509_certificate(own.material.chain))
    if not any(has_name(properties, name) for name in accepted):
        advice = "reissue it with that name, or set verify_server_hostname = false on all agents, which lets any agent act as a server"
        raise ConfigError([f"tls.internal_rpc.cert_file: {own.settings.cert_file} is not valid for {accepted[0]}: {advice}"])


def _properties(certificate: x509.Certificate) -> dict[str, list[bytes]]:
    """Returns the names of a certificate as gRPC reports those of a caller."""
    alternatives = [each.value for each in certificate.extensions if isinstance(each.value, x509.SubjectAlternativeName)]
    return {
        "x509_subject_alternative_name": [str(name.value).encode() for each in alternatives for name in each],
        "peer_dns": [name.encode() for each in alternatives for name in each.get_values_for_type(x509.DNSName)],
        "x509_common_name": [str(each.value).encode() for each in certificate.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)],
    }
