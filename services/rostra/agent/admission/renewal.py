"""The loop that keeps the certificate of a running node valid.

In each data directory, one process renews the files: with ``Reporter`` on an admitted node, or with ``AutoEncrypt``. Every process that
uses the directory polls the files, and loads them when they change. ``Reporter`` fetches the certificate and the cluster secrets from a
server's admission port; ``AutoEncrypt`` implements Consul's ``auto_encrypt``.
"""

import asyncio
import logging
from collections.abc import Callable
from contextlib import ExitStack, suppress
from datetime import timedelta

from rostra.agent.admission.auto_encrypt import AutoEncrypt
from rostra.agent.admission.environment import REAL_ENVIRONMENT, Environment
from rostra.agent.admission.gossip_view import GossipView
from rostra.agent.admission.keys import FILE_POLL_INTERVAL_S
from rostra.agent.admission.replica_reporter import ReplicaReporter
from rostra.agent.admission.reporter import REFUSED_TROUBLE, Reporter
from rostra.agent.admission.shared_directory import writer_lock
from rostra.agent.admission.siblings import Siblings
from rostra.agent.file_watch import Stamps, stamps_of
from rostra.agent.housekeeping import ROUND_INTERVAL_S, next_round
from rostra.agent.tls.certificates import ProcessCertificates
from rostra.common.admission.directory import AdmissionDirectory
from rostra.common.files.disk_threads import on_disk
from rostra.common.model.identity import Identity
from rostra.common.part import Part
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.telemetry import troubles
from rostra.config import Settings
from rostra.errors import RostraError
lazy from rostra.agent.admission.from_log import OpenLog

log = logging.getLogger("rostra.agent")


class Renewal(Part):
    """Reloads changed certificate files and, in the writing process, calls ``step`` of ``Reporter`` or ``AutoEncrypt``.

    ``gossip`` is None unless this process writes the files. ``token`` returns the secret of the agent's token. ``open_log`` and
    ``siblings`` are passed to the ``Reporter``: the first connects to a log on etcd, and the second describes the node's other processes.
    """

    name = "renewal"

    def __init__(
        self,
        settings: Settings,
        identity: Identity,
        certificates: ProcessCertificates,
        gossip: GossipClient | None,
        token: Callable[[], str],
        open_log: OpenLog | None = None,
        environment: Environment = REAL_ENVIRONMENT,
        siblings: Siblings | None = None,
    ) -> None:
        assert certificates.internal_rpc is not None
        self._certificates = certificates
        self._own = certificates.internal_rpc
        self._gossip = gossip
        self._settings = settings
        self._date = environment.date
        self._directory = AdmissionDirectory(settings.server.data_dir)
        self._stamps: Stamps = {}
        """The ``stat`` values of the files when they were last loaded."""
        self._failed_stamps: Stamps | None = None
        """The state of the files when a load failure was last logged, so that each failure is logged once."""
        self._view = GossipView(identity.datacenter)
        """The servers that gossip shows."""
        self._writer: Reporter | AutoEncrypt | None = None
        """The object that renews the files, or None if another process does that."""
        if gossip is not None and settings.admission.is_on:
            reporter = ReplicaReporter if settings.roles.is_replica else Reporter
            self._writer = reporter(
                settings, identity, self._own, gossip, self._view, self._load_changed_files, open_log, environment, siblings
            )
        elif gossip is not None:
            self._writer = AutoEncrypt(settings, identity, self._own, token, self._view, self._load_changed_files, environment)

    def epoch(self) -> int:
        """Returns the epoch (generation number) of the cluster secrets that this process has fetched, or 0 if it fetches none."""
        return self._writer.epoch if isinstance(self._writer, Reporter) else 0

    async def start(self) -> None:
        """Renews an admitted server's certificate, if necessary, before its ports open."""
        if isinstance(self._writer, Reporter):
            await self._writer.maintain_files()

    async def run(self) -> None:
        with ExitStack() as locks:
            await on_disk(locks.enter_context, writer_lock(self._settings))
            await self._keep_renewing()

    async def sign_off(self) -> None:
        """Removes the record of a replica (DNS or gateway without a node) from the cluster. A node keeps its record for its next start."""
        if isinstance(self._writer, ReplicaReporter):
            await self._writer.sign_off()

    async def _keep_renewing(self) -> None:
        try:
            async with asyncio.TaskGroup() as tasks:
                if self._gossip is not None:
                    tasks.create_task(self._view.follow(self._gossip), name="renewal: servers")
                while True:
                    await self._load_changed_files()
                    has_more = self._writer is None or await self._writer.step()
                    await self._pause(is_short=has_more or self._is_due_soon())
        finally:
            troubles.clear(REFUSED_TROUBLE)

    async def _pause(self, *, is_short: bool) -> None:
        """Sleeps until the next iteration, or until gossip reports a change of a server."""
        if not is_short:
            await next_round(self._view.changed)
            return
        with suppress(TimeoutError):
            async with asyncio.timeout(FILE_POLL_INTERVAL_S):
                await self._view.changed.wait()
        self._view.changed.clear()

    def _is_due_soon(self) -> bool:
        return self._own.material.lifetimes[0].is_due(self._date() + timedelta(seconds=ROUND_INTERVAL_S))

    async def _load_changed_files(self) -> None:
        stamps = await on_disk(stamps_of, [self._directory.certificate, self._directory.authority, self._directory.client_authorities])
        if stamps != self._stamps:
            try:
                await self._certificates.follow()
            except RostraError as error:
                if stamps != self._failed_stamps:
                    log.error("failed to load new certificate", extra={"reason": error})
                self._failed_stamps = stamps
            else:
                self._stamps = stamps
