"""Implements Consul's ``auto_encrypt`` on a running node.

Each server has its own CA ("authority") for client certificates. A client requests and renews its certificate at a server's admission port.
Every node also fetches the CA certificates of all servers. An *issuer* is a live server that issues certificates; gossip announces its
*admission port*, which serves these requests, and the short fingerprint of its CA.

The servers have certificates from the operator's CA, but not its signing key. Their own CAs do not survive the replacement of all servers,
so applications must refresh their CA list.
"""

import asyncio
import random
from collections.abc import Awaitable, Callable
from contextlib import suppress
from ipaddress import ip_address

from cryptography import x509

from rostra.agent.admission.environment import REAL_ENVIRONMENT, Environment
from rostra.agent.admission.exchange import AdmissionResponse, Renew, Request, ShowAuthority
from rostra.agent.admission.gossip_view import GossipView
from rostra.agent.admission.keys import NodeKeys
from rostra.agent.admission.outcomes import NOT_RENEWED, RENEWALS, FailureLog, record_renewal
from rostra.agent.admission.report_schedule import ReportSchedule
from rostra.agent.admission.servers import first_response
from rostra.agent.tls.authority import first_certificate
from rostra.agent.tls.certificates import Certificates
from rostra.agent.tls.connector import CertificateNames
from rostra.common.files.disk_threads import on_disk
from rostra.common.files.durable import replace_file
from rostra.common.model.admission import Issuer
from rostra.common.model.identity import Identity
from rostra.common.net.client_tls import client_context
from rostra.config import Settings
from rostra.errors import PermissionDenied, RostraError, Unavailable
from rostra.version import VERSION


class AutoEncrypt:
    """Renews a client's certificate, and fetches the servers' CA certificates. It has no timer; the owner calls ``step`` repeatedly.

    ``own`` holds the node's certificates. ``view`` has the servers that gossip shows. ``token`` returns the secret of the agent's token.
    ``load`` loads the node's files into this process.
    """

    def __init__(
        self,
        settings: Settings,
        identity: Identity,
        own: Certificates,
        token: Callable[[], str],
        view: GossipView,
        load: Callable[[], Awaitable[None]],
        environment: Environment = REAL_ENVIRONMENT,
    ) -> None:
        self._settings = settings
        self._identity = identity
        self._own = own
        self._token = token
        self._view = view
        self._load = load
        self._environment = environment
        self._keys = NodeKeys(settings, environment.date)
        self._names = CertificateNames.of(identity.datacenter, settings.dns.domain)
        self._schedule = ReportSchedule(random.Random())
        """Spaces out the requests. It was written for admitted nodes, so it calls them reports; its epochs are not used here."""
        self._failures = FailureLog(NOT_RENEWED)
        self._issued_by = self._keys.authority_name()
        """The short fingerprint of the CA that issued this node's certificate."""
        self._trusted = {self._issued_by}
        """The short fingerprints of the CAs that this node has stored since it started."""
        self._has_old_names = own.settings.renews_itself and not self._has_configured_names()
        """Whether ``dns_san`` or ``ip_san`` has changed since the stored certificate was issued."""

    async def step(self) -> bool:
        """Renews the certificate and fetches unknown CAs, if that is due. Returns whether work remains."""
        clock = asyncio.get_running_loop().time
        self._schedule.update_live_servers({each.name for each in self._view.live_servers}, clock())
        if self._schedule.is_due(clock(), needs_report=self._has_work(), sees_newer_epoch=False):
            try:
                if self._needs_certificate():
                    await self._renew()
                await self._store_authorities()
            except (RostraError, OSError) as error:
                RENEWALS.labels("failed").inc()
                self._failures.record(error)
                self._schedule.on_failure(clock())
            else:
                self._failures.reset()
                self._schedule.on_success(clock(), has_new_epoch=False)
        return self._has_work()

    def _has_work(self) -> bool:
        return self._needs_certificate() or bool(self._unknown_issuers())

    def _needs_certificate(self) -> bool:
        """Whether this client needs a new certificate: it is due for renewal, has outdated names, or its issuer is not alive.

        The issuer matters because a new server trusts only the CAs of live servers.
        """
        if not self._own.settings.renews_itself:
            return False
        live_authorities = {issuer.authority for issuer in self._view.issuers}
        is_orphan = not self._issued_by or (bool(live_authorities) and self._issued_by not in live_authorities)
        return is_orphan or self._has_old_names or self._own.material.lifetimes[0].is_due(self._environment.date())

    def _has_configured_names(self) -> bool:
        admission = self._settings.admission
        certificate = x509.load_pem_x509_certificate(self._own.material.chain)
        names_in_certificate = {each.value for each in certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value}
        addresses = (ip_address(each.partition("%")[0]) for each in ("127.0.0.1", "::1", *admission.ip_san))
        return names_in_certificate == {self._names.client, "localhost", *admission.dns_san, *addresses}

    def _unknown_issuers(self) -> list[Issuer]:
        return [issuer for issuer in self._view.issuers if issuer.authority not in self._trusted]

    async def _renew(self) -> None:
        """Requests and stores a new certificate. Tries the previous issuer first, because applications already trust its CA."""
        admission, issuers = self._settings.admission, self._view.issuers
        if not issuers:
            raise Unavailable("no server that issues certificates is alive in gossip")
        issuers = sorted(random.sample(issuers, len(issuers)), key=lambda each: each.authority != self._issued_by)
        key = await on_disk(self._keys.public_key)
        request = Renew(self._identity.name, key.decode(), self._token(), admission.dns_san, admission.ip_san, version=VERSION)
        try:
            response = await first_response((each.address for each in issuers), lambda address: self._send(address, request))
        except PermissionDenied:
            with suppress(RostraError):  # a refusal can persist, and applications still need the CAs of new servers
                await self._store_authorities()
            raise
        await on_disk(self._keys.store_certificate, response.certificate, response.authority)
        self._issued_by = await on_disk(self._keys.authority_name)
        self._has_old_names = False
        await self._load()
        record_renewal(self._own, self._environment.date())

    async def _send(self, address: str, request: Request) -> AdmissionResponse:
        """Sends a request to an admission port, and verifies the server in the same way as a connection to its server port."""
        context = client_context(authorities=self._own.material.authorities.decode("ascii", "ignore"))
        context.check_hostname = self._own.settings.verify_server_hostname
        return await self._environment.send(address, context, self._names.server, request)

    async def _store_authorities(self) -> None:
        """Fetches and stores the CA certificates that this node lacks.

        A server then accepts the clients of these CAs. A client only publishes the certificates to applications.
        """
        failure, file = None, self._keys.directory.client_authorities
        for issuer in self._unknown_issuers():
            try:
                authority = first_certificate((await self._send(issuer.address, ShowAuthority())).authority.encode())
            except (Unavailable, ValueError) as error:
                failure = Unavailable(f"failed to fetch the CA certificate of another server: {error}")
                continue
            if authority not in (known := await on_disk(lambda: file.read_bytes() if file.exists() else b"")):
                await on_disk(replace_file, file, known + authority)
            self._trusted.add(issuer.authority)
            await self._load()
        if failure is not None:
            raise failure
