"""Keeps the certificate and the cluster secrets of an admitted node current (docs/design/admission.md#members).

The node sends a *report* to a server's admission port, and stores what the response contains: a client's certificate and gossip keys or,
for a server, all cluster secrets. The *epoch* is the generation number of the secrets. A report also confirms the
epoch that the node holds, which lets a rotation proceed; a *quiet* report only fetches.

An *authority* is a CA, and *issuers* are admission ports. A process is *apart* if it has its own data directory, separate from that of its
node's gossip process. A *trouble* is a persistent problem that ``rostra status`` shows. ``node.json`` stores the node's credentials, its
epoch and the servers' addresses.

A report presents no certificate, so it also works after expiry.
"""

import asyncio
import logging
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from rostra.agent.admission.environment import REAL_ENVIRONMENT, Environment
from rostra.agent.admission.exchange import AdmissionResponse, Renew
from rostra.agent.admission.gossip_view import GossipView
from rostra.agent.admission.keys import FILE_POLL_INTERVAL_S, NodeKeys
from rostra.agent.admission.outcomes import FAILURE_GRACE_S, NOT_RENEWED, RENEWALS, FailureLog, record_renewal
from rostra.agent.admission.report_schedule import ReportSchedule
from rostra.agent.admission.servers import NoAnswer, admission_addresses, fastest_response, first_response, own_catalog_ports
from rostra.agent.admission.siblings import Siblings
from rostra.agent.admission.signatures import signed
from rostra.agent.tls.authority import is_equivalent_chain
from rostra.agent.tls.certificates import Certificates
from rostra.agent.tls.connector import CertificateNames
from rostra.common.admission.directory import NodeCredentials
from rostra.common.files.disk_threads import on_disk
from rostra.common.model.addresses import host_port
from rostra.common.model.admission import CLUSTER_RECREATED, ClusterSecrets, epoch_of, issuer_of
from rostra.common.model.identity import Identity
from rostra.common.model.members import MemberStatus
from rostra.common.model.servers import CLUSTER_TAG, EXPECT_TAG, FIRST_START_S
from rostra.common.net.client_tls import client_context
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.telemetry import troubles
from rostra.config import Settings
from rostra.errors import PermissionDenied, RostraError, Unavailable
lazy from rostra.agent.admission.from_log import OpenLog

log = logging.getLogger("rostra.agent")


MAX_SAVED_SERVERS: Final = 7
"""How many server addresses ``node.json`` stores."""
REFUSED_TROUBLE: Final = "no_member"
NEW_CLUSTER_TROUBLE: Final = "new_cluster"
UNKNOWN_CA_WARNING: Final = (
    "the invitation or cluster.json is outdated or belongs to another cluster: "
    "this node stays in the cluster recorded in its data directory"
)


class Reporter:
    """Sends a node's reports, and writes the results to its files. It has no timer; the owner calls ``step`` repeatedly.

    ``own`` holds the node's certificates, and ``load`` loads its files into this process. ``view`` has the members that gossip shows.
    ``open_log`` connects to the log of a server on etcd. ``siblings`` describes the node's other processes.
    """

    def __init__(
        self,
        settings: Settings,
        identity: Identity,
        own: Certificates,
        gossip: GossipClient,
        view: GossipView,
        load: Callable[[], Awaitable[None]],
        open_log: OpenLog | None = None,
        environment: Environment = REAL_ENVIRONMENT,
        siblings: Siblings | None = None,
    ) -> None:
        self._settings = settings
        self._identity = identity
        self._own = own
        self._gossip = gossip
        self._view = view
        self._load = load
        self._open_log = open_log
        """Set to None after the first response, because a server that is removed while it runs must not readmit itself from the log."""
        self._environment = environment
        self._siblings = siblings or Siblings()
        self._is_apart = settings.admission.is_apart
        self._address = (settings.addresses.advertise if self._is_apart else "") or identity.address
        self._is_unconfirmed = False
        """Whether the last report was quiet, because another process of this node did not have the epoch yet."""
        self._keys = NodeKeys(settings, environment.date)
        self._names = CertificateNames.of(identity.datacenter, settings.dns.domain)
        self._schedule = ReportSchedule(random.Random())
        credentials = self._credentials()
        self._epoch = credentials.epoch
        """The epoch of the secrets that have been written to all files."""
        self._member_of = credentials.member_of
        """The short ID of the cluster that last responded to a report."""
        self._must_join = False
        """Whether to join the servers explicitly. After their addresses or the gossip keys change, gossip may not find them soon."""
        self._is_searching = False
        """Whether this client sees no server, and its last report reached no server of its cluster."""
        self._has_checked_certificate = False
        """Whether this server has compared its certificate with its secrets and its address."""
        self._saved_servers: dict[str, MemberStatus] = {}
        """The status of the other servers, by gossip address, when they were last written to ``node.json``."""
        self._saved_issuers: dict[str, str] = {}
        """The admission ports of those servers, by gossip address."""
        self._refused_since: float | None = None
        """The time of the first refusal since the last response."""
        self._unknown_authority = settings.admission.unknown_authority
        """The CA fingerprint in the invitation or ``cluster.json``, until a report shows whether it belongs to this cluster."""
        self._bootstrap_grace_until = _now() + FIRST_START_S
        self._report_failures = FailureLog("failed to fetch node certificate and cluster secrets")
        self._file_failures = FailureLog(NOT_RENEWED)

    @property
    def epoch(self) -> int:
        """The epoch of the secrets that this process has stored and loaded."""
        return self._epoch

    async def step(self) -> bool:
        """Maintains the files, and sends a report if one is due. Returns whether a report is needed now or soon."""
        await self.maintain_files()
        view, schedule = self._view, self._schedule
        schedule.members = len(view.members) if self._spreads_reports() else 0
        schedule.update_live_servers({each.name for each in view.live_servers}, _now())
        schedule.update_server_counts(len(view.live_servers), view.failed_count, _now())
        schedule.is_report_pending |= self._is_unconfirmed and not self._siblings.are_behind(self._epoch)
        if schedule.is_due(_now(), needs_report=self._needs_report(), sees_newer_epoch=self._sees_newer_secrets()):
            await self.report()
        return self._needs_report() or self._sees_newer_secrets() or schedule.is_report_pending or self._is_unconfirmed

    async def maintain_files(self) -> None:
        """Does the upkeep that needs no other server: a server renews its own certificate, and every node saves the servers' addresses."""
        try:
            if self._identity.server:
                await self._renew_own_certificate()
            await self._save_servers()
        except (RostraError, OSError) as error:
            RENEWALS.labels("failed").inc()
            self._file_failures.record(error)
        else:
            self._file_failures.reset()

    async def report(self) -> None:
        """Sends a report now, and another one to confirm each new epoch. Failures are logged if they persist."""
        while await self._report_once():
            pass

    def _spreads_reports(self) -> bool:
        """Whether this node delays its reports by a random time that grows with the size of the cluster."""
        return not self._identity.server

    def _needs_report(self) -> bool:
        """Whether a report is needed regardless of the epoch: the node has lost its gossip process or the servers, or a client's
        certificate is due."""
        if self._is_apart and self._siblings.is_gossip_unreachable:
            return True
        if self._identity.server:  # it may be the only server, so seeing no others is not enough
            return not self._sees_other_servers() and self._view.failed_count > 0
        return not self._sees_other_servers() or self._is_certificate_due()

    def _sees_newer_secrets(self) -> bool:
        return any(epoch_of(each) > self._epoch for each in self._view.live_servers) or self._sees_new_cluster()

    def _sees_new_cluster(self) -> bool:
        """Whether the live servers in gossip belong to another cluster than the one that last responded to a report."""
        clusters = {tag for each in self._view.live_servers if (tag := each.tags.get(CLUSTER_TAG))}
        return bool(self._member_of and clusters) and self._member_of not in clusters

    def _sees_other_servers(self) -> bool:
        return any(each.name != self._identity.name for each in self._view.live_servers)

    async def _renew_own_certificate(self) -> None:
        is_due = self._is_certificate_due()
        if is_due or not self._has_checked_certificate:
            is_new = await on_disk(self._keys.certify_server, self._names, self._address, is_due=is_due)
            self._has_checked_certificate = self._schedule.is_report_pending = True
            await self._load()
            if is_new:
                record_renewal(self._own, self._environment.date())

    async def _save_servers(self) -> None:
        """Saves the other servers' addresses for the next start. If gossip shows none, it may not have found them yet, so the old ones
        stay."""
        servers = self._view.servers.values()
        others = {host_port(each.address, each.port): each.status for each in servers if each.name != self._identity.name}
        ports = {host_port(each.address, each.port): issuer.address for each in servers if (issuer := issuer_of(each))}
        if others == self._saved_servers and ports == self._saved_issuers:
            return
        credentials = await on_disk(self._credentials)
        current = sorted((each for each in others if others[each] is not MemberStatus.LEFT), key=lambda each: (others[each].value, each))
        to_save = current[:MAX_SAVED_SERVERS] or [each for each in credentials.servers if each not in others]
        issuers = tuple(ports[each] for each in to_save if each in ports) or (credentials.issuers if to_save else ())
        if set(to_save) != set(credentials.servers) or set(issuers) != set(credentials.issuers):
            await on_disk(self._keys.directory.write_credentials, replace(credentials, servers=tuple(to_save), issuers=issuers))
        self._saved_servers = others
        self._saved_issuers = ports

    async def _while_maintaining_files[Result](self, work: Coroutine[Any, Any, Result]) -> Result:
        """Awaits ``work``, and calls ``maintain_files`` meanwhile. ``work`` must not write files.

        ``work`` may wait for other machines for longer than a server's certificate remains valid.
        """
        task = asyncio.create_task(work, name="renewal: report")
        try:
            while not (await asyncio.wait([task], timeout=FILE_POLL_INTERVAL_S))[0]:
                await self.maintain_files()
            return task.result()
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)

    async def _report_once(self) -> bool:
        """Sends one report, and stores the response. Returns whether there is a new epoch to confirm."""
        before = self._epoch
        self._is_unconfirmed = not self._is_apart and self._siblings.are_behind(before)
        try:
            response, chain = await self._while_maintaining_files(self._send_report()), self._own.material.chain
            await self._store(response)
            if self._own.material.chain != chain:
                record_renewal(self._own, self._environment.date())
        except (RostraError, OSError) as error:
            await self._on_failure(error)
            if isinstance(error, PermissionDenied) and self._is_persistently_refused() and not self._sees_other_servers():
                await self._fetch_secrets_from_log()
            return False
        self._open_log = None
        self._report_failures.reset()
        await self._warn_about_unknown_ca()
        self._refused_since = None
        troubles.clear(REFUSED_TROUBLE)
        troubles.clear(NEW_CLUSTER_TROUBLE)
        self._must_join |= self._is_searching and self._schedule.is_chosen_to_join()
        self._must_join &= self._schedule.may_be_partitioned or not self._sees_other_servers()
        self._is_searching = False
        if self._must_join:
            with suppress(RostraError):  # the next report tries again
                await self._while_maintaining_files(self._gossip.join(response.servers))
        self._schedule.on_success(_now(), has_new_epoch=self._epoch != before)
        return self._epoch != before

    async def _fetch_secrets_from_log(self) -> None:
        """Reads newer secrets directly from the log in etcd, as a last resort for a server that is refused.

        A server without a member record gets no secrets at the admission port. With outdated secrets it cannot store its record either,
        because it must first connect to the other servers.
        """

        async def read(open_log: OpenLog) -> ClusterSecrets | None:
            async with open_log(self._identity.datacenter) as reader:
                return await reader.secrets(await on_disk(self._credentials))

        if self._open_log is None:
            return
        try:
            secrets = await self._while_maintaining_files(read(self._open_log))
            if secrets is not None and secrets.epoch > self._epoch:
                await self._store(AdmissionResponse(cluster_secrets=secrets, epoch=secrets.epoch, authorities=secrets.fingerprints))
        except (RostraError, OSError) as error:
            log.warning("failed to read cluster secrets from the log in etcd", extra={"reason": error})

    def _is_persistently_refused(self) -> bool:
        """Whether refusals have outlasted the grace period. Brief refusals are normal: a new server is refused until its record is
        stored."""
        return self._refused_since is not None and _now() - self._refused_since > FAILURE_GRACE_S

    async def _on_failure(self, error: Exception) -> None:
        now = _now()
        is_removed = isinstance(error, PermissionDenied) and CLUSTER_RECREATED not in str(error)
        self._is_searching = self._spreads_reports() and not self._sees_other_servers() and not is_removed
        if self._is_searching:
            self._schedule.on_search_failure(now)
        else:
            self._schedule.on_failure(now)
        if isinstance(error, PermissionDenied):
            self._refused_since = self._refused_since or now
            if not self._identity.server or self._is_persistently_refused():
                self._report_refusal(error)
        if not self._identity.server and self._is_certificate_due():
            RENEWALS.labels("failed").inc()
        if self._is_bootstrapping(error):
            self._report_failures.reset()
        elif self._report_failures.record(error):
            await self._warn_about_unknown_ca()

    def _is_bootstrapping(self, error: Exception) -> bool:
        """Whether this is a new server that waits for the bootstrap, or for its own record."""
        if self._epoch or not self._identity.server:
            return False
        if isinstance(error, PermissionDenied):
            return not self._is_persistently_refused()
        if _now() >= self._bootstrap_grace_until:
            return False
        servers = [each.tags for each in self._view.live_servers]
        return any(EXPECT_TAG in tags for tags in servers) and not any(tags.get(CLUSTER_TAG) for tags in servers)

    def _report_refusal(self, refusal: PermissionDenied) -> None:
        if CLUSTER_RECREATED in str(refusal):
            troubles.clear(REFUSED_TROUBLE)
            troubles.report(NEW_CLUSTER_TROUBLE, "")
        else:
            troubles.clear(NEW_CLUSTER_TROUBLE)
            troubles.report(REFUSED_TROUBLE, f"The directory is {self._keys.directory.path}.")

    async def _warn_about_unknown_ca(self) -> None:
        """Warns once if the CA of the invitation or of ``cluster.json`` is still unknown."""
        fingerprint, self._unknown_authority = self._unknown_authority, b""
        with suppress(RostraError):  # the reports say that node.json is missing
            if fingerprint and not (await on_disk(self._credentials)).knows(fingerprint):
                advice = (
                    "run rostra secrets export to write up-to-date files. To move this node to another cluster, use an empty data directory"
                )
                log.warning(UNKNOWN_CA_WARNING, extra={"folder": self._keys.directory.data, "advice": advice})

    def _is_certificate_due(self) -> bool:
        return self._own.material.lifetimes[0].is_due(self._environment.date())

    def _credentials(self) -> NodeCredentials:
        if (credentials := self._keys.directory.read_credentials()) is None:
            raise RostraError(f"{self._keys.directory.credentials} is missing")
        return credentials

    def _replica_state(self) -> str:
        """Returns the state to include in a report. Only the subclass for replicas (DNS or gateway without a node) has one."""
        return ""

    async def _send_report(self, *, is_heartbeat: bool = False) -> AdmissionResponse:
        """Sends the report to the known admission ports until one responds. A heartbeat is a replica's quiet report of its state. It also
        skips servers that do not record that state."""
        identity, credentials = self._identity, await on_disk(self._credentials)
        key = await on_disk(self._keys.public_key)
        quiet = is_heartbeat or self._is_apart or self._is_unconfirmed
        request = Renew(identity.name, key.decode(), credentials.token, epoch=self._epoch, advertised=identity.address, quiet=quiet)
        request = replace(request, member_of=credentials.member_of, replica_state=self._replica_state())
        for_server = partial(signed, request, await on_disk(self._keys.directory.key.read_bytes))
        context = client_context(authorities=self._own.material.authorities.decode("ascii", "ignore"))
        tried: set[str] = set()
        reasons: list[Unavailable] = []

        async def send_to(address: str) -> AdmissionResponse:
            tried.add(address)
            response = await self._environment.send(address, context, self._names.server, for_server)
            if is_heartbeat and not response.is_recorded:
                raise Unavailable(f"{address}: the server did not record the heartbeat: it cannot reach the leader")
            return response

        if self._is_searching and not self._sees_other_servers():
            return await fastest_response([each async for group in self._addresses(credentials) for each in group], send_to)
        async for addresses in self._addresses(credentials):
            try:
                return await first_response((each for each in random.sample(addresses, len(addresses)) if each not in tried), send_to)
            except NoAnswer as failure:
                reasons += failure.reasons
        raise NoAnswer(reasons)

    async def _addresses(self, credentials: NodeCredentials) -> AsyncIterator[Sequence[str]]:
        """Yields groups of admission ports, the best first. On a partitioned node, the servers that gossip shows may have been removed, so
        they come last."""
        if self._sees_other_servers() and not self._schedule.may_be_partitioned:
            yield [each.address for each in self._view.issuers]
        yield credentials.issuers or [f"{each.rpartition(':')[0]}:{self._settings.ports.admission}" for each in credentials.servers]
        yield await admission_addresses(self._settings, self._settings.admission.known_ports)
        yield await own_catalog_ports(self._settings)
        yield [each.address for each in self._view.issuers]

    async def _store(self, response: AdmissionResponse) -> None:
        """Writes the contents of the response to the node's files, and the epoch last.

        A server whose log has no secrets yet responds with epoch 0. Only a client's certificate and CAs are then stored.
        """
        before, is_due = self._own.material, self._is_certificate_due()
        if self._identity.server and 0 < response.epoch < self._epoch:
            raise Unavailable(
                "the cluster secrets in the Raft log are older than this server's; waiting for its catalog to store them again"
            )
        if not self._identity.server:
            replaces_certificate = is_due or (response.epoch > 0 and not is_equivalent_chain(before.chain, response.certificate.encode()))
            await on_disk(self._keys.store_renewal, response.certificate if replaces_certificate else "", response.authority)
        elif response.cluster_secrets is not None:
            await on_disk(self._keys.store_cluster_secrets, response.cluster_secrets, self._names, self._address)
        elif response.epoch:
            raise Unavailable("this node is not recorded as a server in the Raft log yet")
        await self._load()
        if not response.epoch:
            return
        if "gossip" in self._settings.roles.run:
            keys = response.cluster_secrets.gossip_keys if response.cluster_secrets is not None else response.gossip_keys
            stored = await on_disk(self._keys.gossip_keys)
            self._must_join |= keys != stored
            await self._gossip.set_keys(keys)
        if self._own.material.authorities != before.authorities:
            await asyncio.sleep(2 * FILE_POLL_INTERVAL_S)  # the other processes in this directory load the files too
        credentials = await on_disk(self._credentials)
        if (new := replace(credentials, epoch=response.epoch, authorities=response.authorities, member_of=response.cluster)) != credentials:
            await on_disk(self._keys.directory.write_credentials, new)
        self._member_of = response.cluster
        if response.epoch != self._epoch:
            log.info("cluster secrets updated", extra={"epoch": response.epoch})
        self._epoch = response.epoch


def _now() -> float:
    return asyncio.get_running_loop().time()
