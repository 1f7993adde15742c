"""Builds the admission port of a server, which admits nodes and issues their certificates, and the catalog's settings for it."""

from rostra.agent.admission.handler import AdmissionHandler
from rostra.agent.admission.keys import NodeKeys, with_new_authority
from rostra.agent.admission.referral import CatalogPort
from rostra.agent.context import ProcessContext
from rostra.agent.tls.authority import key_digest, read_public_key
from rostra.agent.tls.connector import CertificateNames
from rostra.agent.tls.contexts import server_context
from rostra.catalog.admission.admissions import AdmissionSettings
from rostra.catalog.admission.secrets import SecretsSettings
from rostra.catalog.role import CatalogRole
from rostra.common.rpc.targets import host_name
from rostra.config import Settings
from rostra.config.network import announced_host, host_for_agents


def build_admission_port(process: ProcessContext, catalog: CatalogRole) -> CatalogPort:
    settings, own = process.settings, process.wiring.certificates.internal_rpc
    assert own is not None, "a server that issues certificates has one"
    handler = AdmissionHandler(catalog, NodeKeys(settings), CertificateNames.of(process.identity.datacenter, settings.dns.domain))
    tls = server_context(own, protocols=(), ask_clients=False)
    host = host_for_agents(settings.addresses.bind, settings, process.identity)
    return CatalogPort(host, settings.ports.admission, tls, handler.handle, announced_host(settings, process.identity))


def secrets_settings(settings: Settings) -> SecretsSettings:
    """Returns the settings with which an admitted server's catalog stores and rotates the cluster secrets."""
    return SecretsSettings(with_new_authority, NodeKeys(settings).cluster_secrets)


def admission_settings(settings: Settings) -> AdmissionSettings:
    """Returns the settings with which an admitted server's catalog admits nodes."""
    keys = NodeKeys(settings)
    credentials = keys.directory.read_credentials()
    assert credentials is not None, "the roles start after the admission"
    return AdmissionSettings(
        fingerprint=credentials.fingerprint,
        domain=credentials.domain,
        own_secret=credentials.token,
        cluster_secrets=keys.cluster_secrets,
        own_key=key_digest(read_public_key(keys.public_key())),
        credential_lifetime_ns=round(settings.admission.credential_lifetime_s * 1e9),
        named_ports=tuple(filter(host_name, settings.admission.known_ports)),
        max_links=settings.limits.max_incoming_links,
    )
