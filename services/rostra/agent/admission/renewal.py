"""Keeps the certificate of a running node valid. The process with gossip writes the files, and every process follows them.

A server signs its own certificate. An admitted client gets it by ``reporter``, and one with ``auto_encrypt`` asks for it here.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Callable
from datetime import timedelta
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from rostra.agent.admission.exchange import Answer, Renew, Request, ShowAuthority, ask
from rostra.agent.admission.keys import LOOK_S, NodeKeys
from rostra.agent.admission.report_times import LONGEST_PAUSE_S
from rostra.agent.admission.reporter import RENEWALS, Failures, Reporter, note_renewal
from rostra.agent.config import Settings
from rostra.agent.file_watch import Stamps, stamps_of
from rostra.agent.housekeeping import ROUND_S, next_round
from rostra.agent.tls.authority import first_certificate
from rostra.agent.tls.certificates import ProcessCertificates
from rostra.agent.tls.connector import CertificateNames
from rostra.agent.tls.lifetimes import Lifetime
from rostra.agent.tls.material import utc_now
from rostra.common.client_tls import client_context
from rostra.common.durable import replace_file
from rostra.common.model.addresses import host_port
from rostra.common.model.admission import Issuer, issuer_of
from rostra.common.model.identity import Identity
from rostra.common.model.members import Member, MemberChange, MemberChangeKind, MemberStatus
from rostra.common.model.servers import is_server
from rostra.common.part import Part
from rostra.common.role_clients.gossip import GossipClient, MemberEvent, Members
from rostra.errors import RostraError, Unavailable

if TYPE_CHECKING:
    from rostra.agent.admission.from_log import OpenLog

log = logging.getLogger("rostra.agent")

MAX_SERVERS: Final = 7


class Renewal(Part):
    """A part of a process. ``gossip`` is None unless that role runs here. ``token`` returns the secret of the agent's token.
    ``open_log`` is for the ``Reporter``."""

    name = "renewal"

    def __init__(
        self,
        settings: Settings,
        identity: Identity,
        certificates: ProcessCertificates,
        gossip: GossipClient | None,
        token: Callable[[], str],
        open_log: OpenLog | None = None,
    ) -> None:
        assert certificates.internal_rpc is not None
        self._settings = settings
        self._identity = identity
        self._certificates = certificates
        self._own = certificates.internal_rpc
        self._gossip = gossip
        self._token = token
        self._keys = NodeKeys(settings)
        self._names = CertificateNames.of(identity.datacenter, settings.dns.domain)
        self._stamps: Stamps = {}
        self._servers: dict[str, Member] = {}
        self._servers_changed = asyncio.Event()
        self._news = asyncio.Event()
        """A report may have become due."""
        self._is_stored = False
        """Whether ``node.json`` has the present servers."""
        self._issued_by = self._keys.authority_name()
        self._trusted = {self._issued_by}
        """With ``auto_encrypt``, the authorities that this node has stored since its start."""
        self._failures = Failures("the certificates of this node cannot be renewed")
        self._members: set[str] = set()
        is_admitted = settings.admission.is_on
        self._reporter = Reporter(settings, identity, self._own, gossip, self._follow_files, open_log) if gossip and is_admitted else None
        self._has_checked = False
        """Whether this server has compared its certificate with its secrets and its address."""

    async def start(self) -> None:
        """A server renews before its ports open."""
        if self._gossip is not None and self._identity.server:
            await self._attempt()

    async def run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            if self._gossip is not None:
                tasks.create_task(self._follow_servers(self._gossip), name="renewal: servers")
                tasks.create_task(self._keep_valid(), name="renewal: certificate")
            if self._reporter is not None:
                tasks.create_task(self._reporter.run(), name="renewal: reports")
            while True:
                self._follow_files()
                waits = self._reporter is not None and self._reporter.look(self._servers.values(), len(self._members))
                is_urgent = waits or self._gossip is None or self._is_due_soon()  # without gossip, another process writes the files
                await (asyncio.sleep(LOOK_S) if is_urgent else next_round(self._news))

    def _follow_files(self) -> None:
        stamps = stamps_of([self._keys.folder.certificate, self._keys.folder.authority, self._keys.folder.client_authorities])
        if stamps != self._stamps:
            self._stamps = stamps
            try:
                self._certificates.follow()
            except RostraError as error:
                log.error("the new certificate cannot be used", extra={"reason": error})

    async def _follow_servers(self, gossip: GossipClient) -> None:
        datacenter = self._identity.datacenter
        while True:
            try:
                async for event in gossip.watch_members():
                    self._count(event)
                    if isinstance(event, Members):
                        self._servers = {each.name: each for each in event.members if is_server(each.tags, datacenter)}
                    elif not isinstance(event, MemberChange):
                        continue
                    elif event.kind is not MemberChangeKind.REAPED and is_server(event.member.tags, datacenter):
                        self._servers[event.member.name] = event.member
                    elif self._servers.pop(event.member.name, None) is None:
                        continue
                    self._is_stored = False
                    self._servers_changed.set()
                    self._news.set()
            except RostraError:
                pass  # gossip runs in this process, so it starts or stops
            await asyncio.sleep(LOOK_S)

    def _count(self, event: MemberEvent) -> None:
        if isinstance(event, Members):
            self._members = {each.name for each in event.members}
        elif isinstance(event, MemberChange):
            (self._members.add if event.member.status is MemberStatus.ALIVE else self._members.discard)(event.member.name)

    async def _keep_valid(self) -> None:
        """The pause after a failure doubles. It ends when a server comes or goes."""
        pause_s = LOOK_S
        while True:
            self._servers_changed.clear()
            is_done = await self._attempt()
            pause_s = LOOK_S if is_done else min(2 * pause_s, LONGEST_PAUSE_S)
            if is_done and not self._is_due_soon():
                await next_round(self._servers_changed)
                continue
            try:
                async with asyncio.timeout(pause_s * random.uniform(0.7, 1.0)):
                    await self._servers_changed.wait()
            except TimeoutError:
                continue
            pause_s = LOOK_S

    async def _attempt(self) -> bool:
        """Does what is due. Returns whether nothing is left to do."""
        try:
            if self._reporter is not None:
                await self._keep_files(self._reporter)
            elif self._own.settings.renews_itself and self._is_due():
                await self._renew()
            if self._reporter is None:
                await self._store_authorities()
        except (RostraError, OSError) as error:
            self._is_stored = False
            RENEWALS.labels("failed").inc()
            self._failures.note(error)
            return False
        self._failures.end()
        return True

    async def _keep_files(self, reporter: Reporter) -> None:
        """Does what an admitted node needs no server for."""
        async with reporter.files:
            is_due = self._identity.server and self._lifetime.is_due(utc_now())
            if is_due or (self._identity.server and not self._has_checked):
                is_new = await asyncio.to_thread(self._keys.certify_server, self._names, self._identity.address, is_due=is_due)
                self._has_checked = reporter.times.is_owed = True
                self._news.set()
                self._follow_files()
                if is_new:
                    note_renewal(self._own)
            if not self._is_stored:
                self._is_stored = True
                await asyncio.to_thread(self._store_servers, tuple(self._servers.values()))

    @property
    def _lifetime(self) -> Lifetime:
        return self._own.material.lifetimes[0]

    def _is_due_soon(self) -> bool:
        return self._lifetime.is_due(utc_now() + timedelta(seconds=ROUND_S))

    def _issuers(self) -> list[Issuer]:
        return [issuer for each in self._servers.values() if each.status is MemberStatus.ALIVE and (issuer := issuer_of(each))]

    def _is_due(self) -> bool:
        """With ``auto_encrypt``, a new server trusts only the authorities of living ones."""
        living = {issuer.authority for issuer in self._issuers()}
        is_orphan = not self._issued_by or (bool(living) and self._issued_by not in living)
        return is_orphan or self._lifetime.is_due(utc_now())

    async def _renew(self) -> None:
        admission = self._settings.admission
        request = Renew(self._identity.name, self._keys.public_key().decode(), self._token(), admission.dns_san, admission.ip_san)
        answer = await self._ask_any(request)
        await asyncio.to_thread(self._keys.keep_certificate, answer.certificate, answer.authority)
        self._issued_by = self._keys.authority_name()
        self._follow_files()
        note_renewal(self._own)

    async def _ask_any(self, request: Request) -> Answer:
        """Asks its last issuer first, because programs trust that one for certain."""
        issuers = self._issuers()
        failure = Unavailable("gossip shows no living server that issues certificates")
        for issuer in sorted(random.sample(issuers, len(issuers)), key=lambda each: each.authority != self._issued_by):
            try:
                return await self._ask(issuer, request)
            except Unavailable as error:
                failure = error
        raise failure

    async def _ask(self, issuer: Issuer, request: Request) -> Answer:
        """Verifies the server as a connection to its server port would."""
        context = client_context(authorities=self._own.material.authorities.decode("ascii", "ignore"))
        context.check_hostname = self._own.settings.verify_server_hostname
        return await ask(issuer.address, context, self._names.server, request)

    async def _store_authorities(self) -> None:
        """Stores the authorities of all servers. A server then accepts their clients. A client only shows them to programs."""
        failure, file = None, self._keys.folder.client_authorities
        for issuer in self._issuers():
            if issuer.authority in self._trusted:
                continue
            try:
                authority = first_certificate((await self._ask(issuer, ShowAuthority())).authority.encode())
            except (Unavailable, ValueError) as error:
                failure = Unavailable(f"the authority of another server is unknown: {error}")
                continue
            if authority not in (known := file.read_bytes() if file.exists() else b""):
                await asyncio.to_thread(replace_file, file, known + authority)
            self._trusted.add(issuer.authority)
            self._follow_files()
        if failure is not None:
            raise failure

    def _store_servers(self, servers: tuple[Member, ...]) -> None:
        """Notes where the other servers are, for the next start. If gossip shows none, it may not have found them yet."""
        others = {host_port(each.address, each.port): each.status for each in servers if each.name != self._identity.name}
        if (papers := self._keys.folder.read_papers()) is None:
            return
        present = sorted((each for each in others if others[each] is not MemberStatus.LEFT), key=lambda each: (others[each].value, each))
        kept = present[:MAX_SERVERS] or [each for each in papers.servers if each not in others]
        if set(kept) != set(papers.servers):
            self._keys.folder.write_papers(replace(papers, servers=tuple(kept)))
