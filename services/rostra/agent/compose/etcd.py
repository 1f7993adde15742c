"""Builds the consensus role for a log stored in etcd. Also reads the etcd credentials, and renames a former Raft log, so that it is not
used again."""

import asyncio
import logging
import random
import ssl
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Final

import grpc
from grpc import aio

from rostra.agent.compose.first_index import first_index_of
from rostra.agent.context import ProcessContext
from rostra.agent.tls.credentials import restrict_grpc
from rostra.agent.tls.material import etcd_lifetimes, utc_now
from rostra.common.access.modes import CHOOSE_POLICY
from rostra.common.files.durable import sync_directory
from rostra.common.model.addresses import host_port
from rostra.common.model.commands import check_proposal
from rostra.common.model.first_index import NO_BACKUP, BackupPoint
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.text.text_files import decode
from rostra.config.network import announced_host
from rostra.config.settings import Etcd, Settings
from rostra.consensus.etcd.access import connect_member
from rostra.consensus.etcd.keys import Keys
from rostra.consensus.etcd.login import Login
from rostra.consensus.etcd.members import Members
from rostra.consensus.etcd.methods import get
from rostra.consensus.etcd.role import EtcdRole, EtcdSettings
from rostra.consensus.etcd.startup_client import StartupClient
from rostra.consensus.storage.lmdb_store import LOG_FILE
from rostra.consensus.storage.recovery import FILE
from rostra.errors import ConfigError, RostraError
lazy from rostra.agent.admission.from_log import LogReader

log = logging.getLogger("rostra.agent")

GUIDE: Final = "docs/guides/operate/etcd.md"
FORMER_LOG_DIRECTORY: Final = "consensus.before-etcd"
"""The new name of a former Raft log. Under its old name, a later switch back to Raft would resume the outdated log."""


def build_on_etcd(process: ProcessContext, gossip: GossipClient) -> tuple[EtcdRole, EtcdFiles]:
    settings, identity, etcd = process.settings, process.identity, process.settings.etcd
    files = EtcdFiles(etcd, process.rng)
    process.reloader.register(lambda new: new.etcd, prepare=lambda _: files.prepare(), always=True)
    members = files.members
    role_settings = EtcdSettings(
        prefix=_prefix(etcd, identity.datacenter),
        server_address=host_port(announced_host(settings, identity), settings.ports.server),
        first_index=first_index_of(settings),
        compact=etcd.compact,
        snapshot_threshold=settings.server.raft_snapshot_threshold,
        snapshot_interval_s=settings.server.raft_snapshot_interval_s,
        trailing_logs=settings.server.raft_trailing_logs,
        check_command=check_proposal,
        has_join_addresses=bool(settings.join.start_join or settings.join.retry_join),
    )
    role = ServerOnEtcd(identity, role_settings, members, gossip, process.wiring.connector, process.rng)
    role.has_default_policy = settings.acl.has_default_policy
    files.on_reconnect = role.consensus.restart_watch
    if process.path is not None:
        role.former_log = FormerLog(process.path, members, role_settings.prefix, may_create_log=etcd.first_index > 0)
    return role, files


@asynccontextmanager
async def open_log(settings: Settings, datacenter: str, *, backup: BackupPoint = NO_BACKUP) -> AsyncGenerator[LogReader]:
    """Opens the log in etcd for reading, before the roles of an admitted server start and take a lease."""
    restrict_grpc(settings.tls)
    etcd, rng = settings.etcd, random.Random()
    members = EtcdFiles(etcd, rng).members
    try:
        yield LogReader(StartupClient(members, _prefix(etcd, datacenter), first_index=first_index_of(settings, backup), rng=rng))
    finally:
        await members.close()


class EtcdFiles:
    """The password and certificates for etcd, and the connections (``members``) that use them.

    Raises ``ConfigError`` if a file cannot be used.
    """

    def __init__(self, etcd: Etcd, rng: random.Random) -> None:
        self._etcd = etcd
        self._login = Login(etcd.user, _read_password(etcd.password_file))
        self._pems = _read_pems(etcd)
        self.lifetimes = etcd_lifetimes(etcd, utc_now())
        self.members = Members(etcd.endpoints, _connector(self._pems), self._login, rng)
        self.on_reconnect: Callable[[], None] = lambda: None

    def prepare(self) -> Callable[[], Sequence[str]]:
        """Rereads the files for a reload, and returns a function that applies them. That function returns ``["etcd"]`` if they changed."""
        password, pems, lifetimes = _read_password(self._etcd.password_file), _read_pems(self._etcd), etcd_lifetimes(self._etcd, utc_now())

        def apply() -> Sequence[str]:
            changed = [] if (password, pems) == (self._login.password, self._pems) else ["etcd"]
            if pems != self._pems:
                self.members.reconnect(_connector(pems))
                self.on_reconnect()
            self._login.password, self._pems, self.lifetimes = password, pems, lifetimes
            return changed

        return apply


class ServerOnEtcd(EtcdRole):
    """The consensus role on etcd, which first sets aside the node's former Raft log, if there is one."""

    former_log: FormerLog | None = None
    has_default_policy = False
    """Whether ACLs are on, and the operator has not chosen their default policy."""

    async def start(self) -> None:
        if self.former_log is not None:
            await self.former_log.set_aside()

    async def run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            if self.has_default_policy:
                tasks.create_task(self._require_current_log(), name="etcd: default policy")
            await super().run()

    async def _require_current_log(self) -> None:
        """Raises ``ConfigError`` if the users of the log may depend on the former default policy. The data directory may be empty."""
        await self.consensus.admitted.wait()
        if (cluster := self.consensus.view.cluster) is not None and not cluster.denies_by_default:
            raise ConfigError([f"acl.default_policy is not set, and an earlier rostra may have created the log in etcd: {CHOOSE_POLICY}"])


class FormerLog:
    """The Raft log of a node that now keeps its log on etcd."""

    def __init__(self, directory: Path, members: Members, prefix: str, *, may_create_log: bool) -> None:
        """``may_create_log`` is true if the operator has asked for a new log in etcd."""
        self._directory = directory
        self._members = members
        self._prefix = prefix
        self._may_create_log = may_create_log

    async def set_aside(self) -> None:
        """Renames the Raft log's directory, if there is one.

        Raises ``ConfigError`` if etcd has no log yet and the operator has not asked for a new one. A wrong prefix or a wrong etcd cluster
        would otherwise result in an empty catalog.
        """
        former = self._directory / "consensus"
        for file in (self._directory / "raft" / FILE, former / FILE):
            if file.exists():
                raise ConfigError([f"{file}: applies only to the built-in Raft. To recover an etcd cluster, see {GUIDE}"])
        if not (former / LOG_FILE).exists():
            return
        if not self._may_create_log and not (await self._members.range(get(Keys(self._prefix).cluster).request_range)).kvs:
            problem = f"{former} contains a Raft log, but etcd has no log at {self._prefix}: check the endpoints and the prefix"
            raise ConfigError([f"{problem}. To move the catalog to etcd, set etcd.first_index ({GUIDE})"])
        renamed = self._directory / FORMER_LOG_DIRECTORY
        if renamed.exists():
            raise RostraError(f"{renamed} already exists: move it out of the data directory")
        former.rename(renamed)
        sync_directory(self._directory)
        log.warning("the log is now stored in etcd; the previous Raft log is no longer used", extra={"kept": renamed})


def _prefix(etcd: Etcd, datacenter: str) -> str:
    return etcd.prefix or f"/rostra/{datacenter}/"


def _connector(pems: Sequence[bytes]) -> Callable[[str], aio.Channel]:
    credentials = grpc.ssl_channel_credentials(*(pem or None for pem in pems)) if pems else None
    return partial(connect_member, credentials=credentials)


def _read_pems(etcd: Etcd) -> Sequence[bytes]:
    """Returns the CA certificates, the key and the certificate chain, or an empty tuple without TLS.

    They are validated here, because gRPC would only report that it cannot connect.
    """
    if not etcd.ca_file:
        return ()
    authorities, key, chain = (_read(name, getattr(etcd, name)) for name in ("ca_file", "key_file", "cert_file"))
    try:
        context = ssl.create_default_context(cafile=etcd.ca_file)
        if etcd.cert_file:
            context.load_cert_chain(etcd.cert_file, etcd.key_file, password="")
    except (ssl.SSLError, ValueError) as error:
        files = ", ".join(filter(None, (etcd.ca_file, etcd.cert_file, etcd.key_file)))
        raise ConfigError([f"etcd: {files}: {error}"]) from None
    return authorities, key, chain


def _read_password(path: str) -> str:
    try:
        return decode(_read("password_file", path)).rstrip("\n")
    except ValueError as error:
        raise ConfigError([f"etcd.password_file: {path}: is {error}"]) from None


def _read(name: str, path: str) -> bytes:
    """Returns the contents of a file, or empty bytes if none is configured."""
    try:
        return Path(path).read_bytes() if path else b""
    except OSError as error:
        raise ConfigError([f"etcd.{name}: {path}: {error.strerror}"]) from None
