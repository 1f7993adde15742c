"""Handles the requests at a server's admission port: admits nodes and links, and renews their credentials.

The catalog decides whether to grant a request, and this module signs the certificate. It never signs a certificate with a server's name.
Servers receive the cluster secrets instead, and sign their own.

A *report* (``Renew``) is an admitted node's request for its current credentials, and the *epoch* is the generation number of the secrets.
An *authority* is a CA, an *edge* or *replica* is a DNS or gateway process that belongs to no node, and a *link* is another cluster that
reads this one. A *quiet* report only fetches: the server does not record its epoch. With Consul's ``auto_encrypt``, there are no
invitations, and ``Renew`` only requests a client certificate.
"""

import logging
import time
from typing import TYPE_CHECKING, Final, Protocol

from msgspec.structs import replace
from prometheus_client import Counter

from rostra.agent.admission.exchange import DISCONNECTED, STOPPED, AdmissionResponse, Admit, AdmitLink, Renew, Request, ShowAuthority
from rostra.agent.admission.keys import NodeKeys, certify_link, certify_member, is_server_name
from rostra.agent.admission.signatures import is_signed
from rostra.agent.tls.authority import certify, key_digest, read_public_key
from rostra.agent.tls.connector import CertificateNames
from rostra.common.files.disk_threads import on_disk
from rostra.common.listener.failed_logins import FailureLimit
from rostra.common.log_limit import LogLimit
from rostra.common.model.access import Membership
from rostra.common.model.addresses import host_port
from rostra.common.model.admission import ClusterSecrets, issuer_of
from rostra.common.model.servers import server_address
from rostra.common.rpc.caller import CLIENT
from rostra.config.admission import HOST_NAME
from rostra.errors import BadRequest, Conflict, NotReady, PermissionDenied, RostraError, Unavailable
from rostra.version import too_old_message

if TYPE_CHECKING:
    from rostra.catalog.admission.admissions import Admissions
    from rostra.catalog.admission.link_provider import LinkProvider
    from rostra.catalog.admission.reports import Reports
    from rostra.catalog.admission.secrets import SecretsKeeper

log = logging.getLogger("rostra.agent")

FAILURE_BURST: Final = 30
FAILURES_PER_S: Final = 2.0
"""The rate limit for refused requests from one address, after a burst of ``FAILURE_BURST``."""
MAX_LOGGED_NODES: Final = 16
"""Within an interval of ``LogLimit``, this many nodes are logged as too old."""

_REQUESTS: Final = Counter("rostra_admission_requests", "Requests to admit a node or to renew its certificate", ["kind", "outcome"])


class Catalog(Protocol):
    """The interface to the catalog in the same process. With ``auto_encrypt``, the four attributes are None."""

    admissions: Admissions | None
    """Redeems the invitations of nodes."""
    link_provider: LinkProvider | None
    """Redeems the invitations of links."""
    reports: Reports | None
    """Verifies and records reports."""
    secrets: SecretsKeeper | None
    """Maintains the cluster secrets in the replicated log."""

    @property
    def is_new(self) -> bool:
        """Whether the server is still waiting for its cluster to bootstrap."""

    async def check_renewal(self, node: str, secret: str) -> None:
        """Raises ``PermissionDenied`` unless the token may get a client's certificate for the node."""


class AdmissionHandler:
    """Turns admission requests into responses. ``keys`` provides this server's key and CA files."""

    def __init__(self, catalog: Catalog, keys: NodeKeys, names: CertificateNames) -> None:
        self._catalog = catalog
        self._keys = keys
        self._names = names
        self._failures = FailureLimit(FAILURE_BURST, FAILURES_PER_S, "too many refused requests from this address")
        self._log_limit = LogLimit(MAX_LOGGED_NODES)

    async def handle(self, request: Request, host: str) -> AdmissionResponse:
        """Returns the response to a request from ``host``; errors become error responses. Each call must run in its own task."""
        kind = "admit" if isinstance(request, Admit | AdmitLink) else "renew"
        CLIENT.set(host)
        try:
            if isinstance(request, ShowAuthority):
                return AdmissionResponse(
                    authority=await on_disk(self._authorities), is_new=self._catalog.is_new, knows_edges=True, knows_links=True
                )
            async with self._failures.attempt(host, request):
                match request:
                    case Admit():
                        response = await self._admit(request, host)
                    case AdmitLink():
                        response = await self._admit_link(request, host)
                    case Renew():
                        response = await self._renew(request, host)
        except (BadRequest, Conflict, PermissionDenied) as error:
            _REQUESTS.labels(kind, "refused").inc()
            return AdmissionResponse(error=str(error), is_final=True)
        except (RostraError, OSError) as error:
            _REQUESTS.labels(kind, "failed").inc()
            return AdmissionResponse(error=str(error))
        _REQUESTS.labels(kind, "granted").inc()
        return response

    async def _admit(self, request: Admit, host: str) -> AdmissionResponse:
        admissions, reports = self._catalog.admissions, self._catalog.reports
        if admissions is None or reports is None:
            raise PermissionDenied("this cluster does not use invitations")
        key = self._proven_key(request, await on_disk(self._keys.public_key), host)
        terms = await admissions.admit(
            request.invitation, request.expires_s, request.node, request.token, key=key, host=host, is_edge=request.is_edge
        )
        kind = "server" if terms.for_servers else "replica" if request.is_edge else "client"
        log.info("node admitted", extra={"node": request.node, "as": kind, "from": host})
        if terms.for_servers:
            response = self._with_servers(AdmissionResponse(cluster_secrets=reports.secrets()))
        else:
            response = self._for_client(
                reports.secrets(), request, reports.certificate_address(request.node, "", host), is_edge=request.is_edge
            )
        in_log = self._catalog.secrets.current if self._catalog.secrets else None
        return replace(response, epoch=in_log.epoch if in_log else 0)

    async def _admit_link(self, request: AdmitLink, host: str) -> AdmissionResponse:
        provider, reports = self._catalog.link_provider, self._catalog.reports
        if provider is None or reports is None:
            raise PermissionDenied("this cluster does not use invitations")
        key = key_digest(read_public_key(request.key.encode()))
        if request.is_dry_run:
            await provider.check(request.invitation, request.expires_s)
            return AdmissionResponse()
        member = await provider.admit(request.invitation, request.expires_s, key, host)
        log.info("link admitted", extra={"node": member, "from": host})
        return self._for_link(reports.secrets(), member, request.key)

    async def _renew(self, request: Renew, host: str) -> AdmissionResponse:
        if (reports := self._catalog.reports) is None:
            return await self._auto_encrypt(request)
        own_key = await on_disk(self._keys.public_key)
        report = Membership(key=self._proven_key(request, own_key, host), address=host, epoch=request.epoch or 0)
        if request.quiet and request.key.encode() == own_key:
            # The caller has this server's key, so it is one of this server's processes. The response comes from the files, because the log
            # may be unreachable until the caller has these secrets.
            stored = await on_disk(self._keys.cluster_secrets)
            if stored.epoch > report.epoch:
                return replace(
                    self._with_servers(AdmissionResponse(cluster_secrets=stored)), epoch=stored.epoch, authorities=stored.fingerprints
                )
        old_version = "" if request.version else reports.unsupported_version(request.node)
        membership, secrets = await reports.accept(
            request.node, request.token, report, is_quiet=request.quiet or bool(old_version), member_of=request.member_of
        )
        if old_version:  # not a final refusal, because gossip may still show the version before an upgrade
            raise Unavailable(self._log_old_version(request.node, old_version, host))
        if membership.is_link:
            return replace(self._for_link(secrets or reports.secrets(), request.node.lower(), request.key), cluster=reports.cluster)
        if membership.is_edge and request.replica_state == STOPPED:
            await reports.sign_off(request.node)
            log.info("replica deregistered", extra={"node": request.node})
            return AdmissionResponse(is_recorded=True)
        if membership.is_edge and request.replica_state:
            is_recorded = await reports.heartbeats.record(request.node, is_disconnected=request.replica_state == DISCONNECTED)
            if request.quiet:
                return AdmissionResponse(is_recorded=is_recorded)
        if secrets is not None and membership.is_server:
            response = self._with_servers(AdmissionResponse(cluster_secrets=secrets))
        else:
            address = reports.certificate_address(request.node, request.advertised, host)
            response = self._for_client(secrets or reports.secrets(), request, address, is_edge=membership.is_edge)
        # The log has no secrets yet, so the response has no epoch.
        if secrets is None:
            return response
        return replace(response, epoch=secrets.epoch, authorities=secrets.fingerprints, cluster=reports.cluster)

    def _proven_key(self, request: Admit | Renew, own_key: bytes, host: str) -> bytes:
        """Returns the digest of the request's public key. Raises ``PermissionDenied`` unless its holder has signed the request."""
        key = key_digest(read_public_key(request.key.encode()))
        if not (request.signature or request.version):
            raise PermissionDenied(self._log_old_version(request.node, "", host))
        if not is_signed(request, own_key):
            raise PermissionDenied("the request is not signed with the node's private key")
        return key

    def _log_old_version(self, node: str, version: str, host: str) -> str:
        """Logs that a node is refused because of its version, and returns the error for that node. ``version`` may be empty."""
        node = node[:255]
        reason = too_old_message(node, version)
        if self._log_limit.allows(node, time.monotonic()):
            log.warning("refused a node with an unsupported version", extra={"node": node, "from": host, "reason": reason})
        return reason

    def _for_client(self, secrets: ClusterSecrets, request: Admit | Renew, address: str, *, is_edge: bool) -> AdmissionResponse:
        keys = self._keys
        chain = certify_member(secrets, "client", self._names, request.node, request.key.encode(), address, keys.lifetime, keys.date())
        trusted = "".join(secrets.trusted)
        gossip_keys = () if is_edge else secrets.gossip_keys
        return self._with_servers(AdmissionResponse(authority=trusted, certificate=chain.decode(), gossip_keys=gossip_keys))

    def _for_link(self, secrets: ClusterSecrets, member: str, key: str) -> AdmissionResponse:
        chain = certify_link(secrets, member, key.encode(), self._keys.lifetime, self._keys.date())
        return self._with_servers(
            AdmissionResponse(authority="".join(secrets.trusted), certificate=chain.decode(), member=member), for_link=True
        )

    def _with_servers(self, response: AdmissionResponse, *, for_link: bool = False) -> AdmissionResponse:
        """Adds the servers' addresses to the response. If gossip is unavailable, they are omitted, so that renewal still works."""
        assert self._catalog.admissions is not None
        try:
            servers = self._catalog.admissions.servers()
        except NotReady:
            return response
        issuers = tuple(issuer.address for server in servers if (issuer := issuer_of(server)))
        if for_link:
            return replace(response, issuers=issuers, server_ports=tuple(map(server_address, servers)))
        return replace(response, servers=tuple(host_port(server.address, server.port) for server in servers), issuers=issuers)

    def _authorities(self) -> str:
        """Returns the CA certificates in PEM. They are read from the files, not the log, because this port's own certificate is issued from
        the CA in the files."""
        if self._catalog.reports is None:
            return self._keys.directory.authority.read_text()
        secrets = self._keys.cluster_secrets()
        return "".join((secrets.authority, *secrets.former_authorities))

    async def _auto_encrypt(self, request: Renew) -> AdmissionResponse:
        await self._catalog.check_renewal(request.node, request.token)
        for name in request.names:
            if not HOST_NAME.fullmatch(name.lower()) or is_server_name(name, self._names):
                raise BadRequest(
                    f"auto_encrypt.dns_san: {name[:255]!r} is not a valid host name, or could be mistaken for a server name",
                    field="dns_san",
                )
        authority, public = await on_disk(self._keys.authority), read_public_key(request.key.encode())
        names, addresses = [self._names.client, "localhost", *request.names], ["127.0.0.1", "::1", *request.addresses]
        signed = certify(authority, "client", public, self._keys.date(), self._keys.lifetime, names, addresses)
        return AdmissionResponse(authority=authority.certificate.decode(), certificate=signed.decode())
