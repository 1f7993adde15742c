"""An admitted node reports at the admission port, and stores what it lacks (docs/design/admission.md#members)."""

from __future__ import annotations

import asyncio
import logging
import random
import time
from collections.abc import AsyncIterator, Callable, Collection, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace
from prometheus_client import Counter

from rostra.agent.admission.exchange import Answer, Renew, ask
from rostra.agent.admission.keys import LOOK_S, NodeKeys
from rostra.agent.admission.proof import signed
from rostra.agent.admission.report_times import ReportTimes
from rostra.agent.admission.servers import admission_addresses
from rostra.agent.config import Settings
from rostra.agent.tls.authority import has_same_terms
from rostra.agent.tls.certificates import Certificates
from rostra.agent.tls.connector import CertificateNames
from rostra.agent.tls.material import utc_now
from rostra.common.admission.folder import Papers
from rostra.common.client_tls import client_context
from rostra.common.model.admission import epoch_of, issuer_of
from rostra.common.model.identity import Identity
from rostra.common.model.members import Member, MemberStatus
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.telemetry import troubles
from rostra.errors import PermissionDenied, RostraError, Unavailable

if TYPE_CHECKING:
    from rostra.agent.admission.from_log import OpenLog

log = logging.getLogger("rostra.agent")

WARN_AGAIN_S: Final = 600.0
PATIENCE_S: Final = 10.0
"""A failure is logged after this time, because servers are unknown at the start and busy during an election."""
REFUSED: Final = "no_member"

RENEWALS: Final = Counter("rostra_certificate_renewals", "Attempts of this node to renew its certificate", ["outcome"])


class Failures:
    """Logs ``event`` if failures last."""

    def __init__(self, event: str) -> None:
        self._event = event
        self._warn_at: float | None = None

    def note(self, error: Exception) -> None:
        now = time.monotonic()
        if self._warn_at is None:
            self._warn_at = now + PATIENCE_S
        if now >= self._warn_at:
            self._warn_at = now + WARN_AGAIN_S
            log.warning(self._event, extra={"reason": error})

    def end(self) -> None:
        self._warn_at = None


def note_renewal(own: Certificates) -> None:
    """Counts and logs a new certificate. Raises ``RostraError`` if it is of no use."""
    lifetime = own.material.lifetimes[0]
    if lifetime.is_due(utc_now()):
        raise RostraError("the new certificate is due already: the clock of this machine differs from that of the servers")
    RENEWALS.labels("renewed").inc()
    log.info("renewed the certificate", extra={"until": f"{lifetime.ends:%Y-%m-%d %H:%M:%S} UTC"})


class Reporter:
    """It has no timer: the owner calls ``look``. ``load`` loads the files of the node into this process. Whoever writes them holds
    ``files``. ``open_log`` is for a server whose log is not in its data folder."""

    def __init__(
        self,
        settings: Settings,
        identity: Identity,
        own: Certificates,
        gossip: GossipClient,
        load: Callable[[], None],
        open_log: OpenLog | None,
    ) -> None:
        self.times = ReportTimes(random.Random())
        self.files = asyncio.Lock()
        self._settings = settings
        self._identity = identity
        self._own = own
        self._gossip = gossip
        self._load = load
        self._open_log = open_log
        """None after the first answer: a server that is removed while it runs must not return by itself."""
        self._keys = NodeKeys(settings)
        self._names = CertificateNames.of(identity.datacenter, settings.dns.domain)
        self._epoch = self._papers().epoch
        self._living: Sequence[Member] = ()
        self._sees_others = False
        self._must_join = False
        self._due = asyncio.Event()
        self._failures = Failures("this node cannot fetch its certificate and the secrets of the cluster")
        self._refused_since: float | None = None

    def look(self, servers: Collection[Member], members: int) -> bool:
        """Starts a report if one is due. Returns whether one is wanted, now or soon. ``servers`` are those in gossip, in any state."""
        identity, now = self._identity, time.monotonic()
        living = [each for each in servers if each.status is MemberStatus.ALIVE]
        self.times.members = 0 if identity.server else members
        if {each.name for each in living} - {each.name for each in self._living}:
            self.times.server_came(now)
        self._living, self._sees_others = living, any(each.name != identity.name for each in living)
        self.times.see_servers(len(living), sum(each.status is MemberStatus.FAILED for each in servers))
        if identity.server:  # it may be the only one
            has_need = not self._sees_others and any(each.status is MemberStatus.FAILED for each in servers)
        else:
            has_need = not self._sees_others or self._is_certificate_due()
        has_news = any(epoch_of(each) > self._epoch for each in living)
        if self.times.is_due(now, has_need=has_need, has_news=has_news):
            self._due.set()
        return has_need or has_news or self.times.is_owed

    async def run(self) -> None:
        """Runs until cancelled."""
        try:
            while True:
                await self._due.wait()
                while await self._attempt():
                    pass
                self._due.clear()
        finally:
            troubles.clear(REFUSED)

    async def _attempt(self) -> bool:
        """Returns whether there is a new epoch to confirm."""
        before = self._epoch
        try:
            answer, chain = await self._ask_any(), self._own.material.chain
            await self._store(answer)
            if self._own.material.chain != chain:
                note_renewal(self._own)
        except (RostraError, OSError) as error:
            self._failed(error)
            if isinstance(error, PermissionDenied) and self._is_refused_for_long() and not self._sees_others:
                await self._take_from_log()
            return False
        self._open_log = None
        self._failures.end()
        self._refused_since = None
        troubles.clear(REFUSED)
        self._must_join &= self.times.may_be_cut_off or not self._sees_others
        if self._must_join:
            with suppress(RostraError):  # the next report tries again
                await self._gossip.join(answer.servers)
        self.times.answered(time.monotonic(), has_learned=self._epoch != before)
        return self._epoch != before

    async def _take_from_log(self) -> None:
        """A server without a record gets no secrets at the admission port. With old secrets it cannot store one either, because it
        must meet the other servers first."""
        if self._open_log is None:
            return
        try:
            async with self._open_log(self._identity.datacenter) as reader:
                secrets = await reader.secrets(self._papers())
            if secrets is not None and secrets.epoch > self._epoch:
                await self._store(Answer(heritage=secrets, epoch=secrets.epoch, authorities=secrets.fingerprints))
        except (RostraError, OSError) as error:
            log.warning("the secrets cannot be taken from the log", extra={"reason": error})

    def _is_refused_for_long(self) -> bool:
        """A new server is refused until it has stored its record."""
        return self._refused_since is not None and time.monotonic() - self._refused_since > PATIENCE_S

    def _failed(self, error: Exception) -> None:
        now = time.monotonic()
        self.times.failed(now)
        if isinstance(error, PermissionDenied):
            self._refused_since = self._refused_since or now
            if not self._identity.server or self._is_refused_for_long():
                troubles.report(REFUSED, f"The folder is {self._keys.folder.path}.")
        if not self._identity.server and self._is_certificate_due():
            RENEWALS.labels("failed").inc()
        self._failures.note(error)

    def _is_certificate_due(self) -> bool:
        return self._own.material.lifetimes[0].is_due(utc_now())

    def _papers(self) -> Papers:
        if (papers := self._keys.folder.read_papers()) is None:
            raise RostraError(f"{self._keys.folder.papers} is missing")
        return papers

    async def _ask_any(self) -> Answer:
        identity, papers = self._identity, self._papers()
        request = Renew(identity.name, self._keys.public_key().decode(), papers.token, epoch=self._epoch, advertised=identity.address)
        for_server = partial(signed, request, self._keys.folder.key.read_bytes())
        context = client_context(authorities=self._own.material.authorities.decode("ascii", "ignore"))
        failure, tried = Unavailable("no server is known"), set()
        async for addresses in self._addresses(papers):
            for address in random.sample(addresses, len(addresses)):
                if address not in tried:
                    tried.add(address)
                    try:
                        return await ask(address, context, self._names.server, for_server)
                    except Unavailable as error:
                        failure = error
        raise failure

    async def _addresses(self, papers: Papers) -> AsyncIterator[Sequence[str]]:
        """Groups of admission ports, the best first. The servers in sight of a node that is cut off cannot help, so they come last."""
        if self._sees_others and not self.times.may_be_cut_off:
            yield self._in_gossip()
        yield [f"{each.rpartition(':')[0]}:{self._settings.ports.admission}" for each in papers.servers]
        yield await admission_addresses(self._settings)
        yield self._in_gossip()

    def _in_gossip(self) -> list[str]:
        return [issuer.address for each in self._living if (issuer := issuer_of(each))]

    async def _store(self, answer: Answer) -> None:
        """Names the epoch last. Without secrets in its log, a server answers with the epoch 0, and only a client's certificate counts."""
        before, is_due = self._own.material, self._is_certificate_due()
        if self._identity.server and 0 < answer.epoch < self._epoch:
            raise Unavailable("the log has older secrets than this server, until its catalog has stored these again")
        async with self.files:
            if not self._identity.server:
                takes = is_due or (answer.epoch > 0 and not has_same_terms(before.chain, answer.certificate.encode()))
                await asyncio.to_thread(self._keys.keep_answer, answer.certificate if takes else "", answer.authority)
            elif answer.heritage is not None:
                await asyncio.to_thread(self._keys.keep_heritage, answer.heritage, self._names, self._identity.address)
            elif answer.epoch:
                raise Unavailable("the log does not say yet that this node is a server")
        self._load()
        if not answer.epoch:
            return
        keys = answer.heritage.gossip_keys if answer.heritage is not None else answer.gossip_keys
        self._must_join |= keys != self._keys.gossip_keys()
        await self._gossip.set_keys(keys)
        if self._own.material.authorities != before.authorities:
            await asyncio.sleep(2 * LOOK_S)  # the other processes of this node load the files too
        async with self.files:
            papers = self._papers()
            if (new := replace(papers, epoch=answer.epoch, authorities=answer.authorities)) != papers:
                await asyncio.to_thread(self._keys.folder.write_papers, new)
        if answer.epoch != self._epoch:
            log.info("took the secrets of the cluster", extra={"epoch": answer.epoch})
        self._epoch = answer.epoch
