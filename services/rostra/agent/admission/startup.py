"""Obtains a node's certificate, gossip key and token before its roles start (docs/design/admission.md).

At its first start, a node either bootstraps a cluster (``-init``, ``-init-from``) or joins one with an invitation (``-invite``). At later
starts, its files are only checked and repaired. ``node.json`` is written last, and nothing uses the other files before it exists. After a
crash, the next start thus repeats everything.

The *cluster secrets* are the CA ("authority") with its key, and the gossip keys. Their generation number is the *epoch*. ``-init-from``
takes them from a backup, or from ``cluster.json``, a file that all servers of a new cluster can start with.

``admission.is_on`` is true in a secure cluster. Otherwise the node uses Consul's ``auto_encrypt``, and ``admission.issues`` marks a server.
The ``node_key`` (``-node-key-file``) is a private key that all processes of one server share. Such a process is *apart* if its data
directory is not that of gossip. A *replica* or *edge* is a DNS or gateway process without a node; it is admitted anew at every start.
"""

import logging
import os
import shlex
import uuid
from collections.abc import Generator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from rostra.agent.admission.environment import REAL_ENVIRONMENT, Environment
from rostra.agent.admission.exchange import AdmissionResponse, Admit
from rostra.agent.admission.joining_node import AdmitRequestFactory, JoiningNode, find_any_server
from rostra.agent.admission.keys import NodeKeys, new_authority
from rostra.agent.admission.repair import FileRepair, is_intact
from rostra.agent.admission.shared_directory import shares_directory_with_catalog, wait_for_files, writer_lock
from rostra.agent.admission.signatures import signed
from rostra.agent.directory import DataDirectory
from rostra.agent.tls.authority import certify, fingerprint, public_part, read_public_key
from rostra.agent.tls.connector import CertificateNames
from rostra.common.admission.cluster_file import ClusterFile
from rostra.common.admission.directory import NodeCredentials
from rostra.common.admission.invitation import Invite, read_invitation
from rostra.common.admission.node_key import token_of
from rostra.common.files.durable import replace_file
from rostra.common.files.shared_directory import is_inside_consul_directory
from rostra.common.model.access_rules import is_identity, is_uuid
from rostra.common.model.addresses import host_port
from rostra.common.model.admission import ClusterSecrets
from rostra.common.model.first_index import NO_BACKUP, BackupPoint
from rostra.common.net.listening import UNIX
from rostra.config import Loaded, Settings
from rostra.config.addresses.machine import is_unspecified
from rostra.config.admission import why_no_cluster_file
from rostra.errors import RostraError
lazy from rostra.agent.admission.from_backup import secrets_in_backup
lazy from rostra.agent.admission.from_log import OpenLog
lazy from rostra.agent.consul.take_over import take_over

log = logging.getLogger("rostra.agent")

GOSSIP_KEY_BYTES: Final = 32


async def ensure_admitted(loaded: Loaded, open_log: OpenLog | None = None, environment: Environment = REAL_ENVIRONMENT) -> None:
    """Waits until the data directory has all credentials that the roles need. The caller must then load the settings again.

    ``open_log`` connects to the replicated log of a server on etcd, and is None otherwise. Raises ``RostraError``.
    """
    with writer_lock(loaded.settings):
        await _ensure_admitted(loaded, open_log, environment)


async def _ensure_admitted(loaded: Loaded, open_log: OpenLog | None, environment: Environment) -> None:
    settings, keys = loaded.settings, NodeKeys(loaded.settings, environment.date)
    admission, directory = settings.admission, keys.directory
    # The file that a first start writes last. If it exists, the first start is complete.
    final_file = directory.credentials if admission.is_on else directory.client_authorities if admission.issues else directory.certificate
    repair = FileRepair(settings, keys, environment)
    if settings.roles.is_replica:
        await _join(settings, keys, read_invitation(admission.invite), environment)
        return
    if not settings.writes_admission_files:
        await wait_for_files(settings, final_file)
        await repair.wait_for_writer()
        await wait_for_files(settings, final_file)  # with auto_encrypt, the writer may start over
        return
    if final_file.exists() and repair.corrupt_files():
        with _locked(settings):
            await repair.repair()
    repair.check_admin_env()
    if not final_file.exists():
        _refuse_used_directory(settings)
        with _locked(settings) as locked_directory:
            if not final_file.exists():  # another process may have had the lock
                await _first_start(loaded, keys, locked_directory, open_log, environment)
    elif admission.is_on and not admission.is_apart:
        for pool in ("lan", "wan") if settings.server.enabled else ("lan",):
            keys.gossip_keys(pool)  # without them, gossip would run unencrypted
        if open_log is not None and (credentials := directory.read_credentials()) is not None:
            async with open_log(credentials.datacenter) as reader:
                await reader.check(credentials)


@contextmanager
def _locked(settings: Settings) -> Generator[DataDirectory]:
    locked_directory = DataDirectory(Path(settings.server.data_dir), settings.roles.run if settings.admission.is_apart else ["gossip"])
    try:
        yield locked_directory
    finally:
        locked_directory.release()


def new_cluster_secrets(domain: str) -> ClusterSecrets:
    """Generates the secrets of a new cluster: a CA and a gossip key."""
    authority = new_authority()
    return ClusterSecrets(authority.certificate.decode(), authority.key.decode(), (os.urandom(GOSSIP_KEY_BYTES),), domain)


def _refuse_used_directory(settings: Settings) -> None:
    """Raises ``RostraError`` if the directory already belongs to a cluster. With ``auto_encrypt``, imports the data of a former Consul
    agent instead."""
    data = Path(settings.server.data_dir)
    if not settings.admission.is_on:
        if is_inside_consul_directory(data):
            take_over(settings)  # the takeover must be the first write to this directory
    elif (
        is_inside_consul_directory(data)
        or (data / "consensus").exists()
        or (settings.admission.init and (data / "gossip" / "lan.peers").exists())
    ):
        flag = "-init" if settings.admission.init else "-invite" if settings.admission.invite else "-init-from"
        raise RostraError(f"{flag}: the data directory {data} already belongs to a cluster, and was left as it is: use an empty directory")


async def _first_start(loaded: Loaded, keys: NodeKeys, data: DataDirectory, open_log: OpenLog | None, environment: Environment) -> None:
    """Creates the node's files, by the method that the settings select."""
    settings = loaded.settings
    # With -node-key-file, the key and the token derive from that file. An earlier attempt may have used the wrong file.
    if keys.directory.key.exists() and (settings.admission.node_key or not is_intact(keys.directory.key, public_part)):
        keys.directory.token.unlink(missing_ok=True)  # a server may have stored it with the lost key
        keys.directory.key.unlink()
    if not settings.admission.is_on:
        _init_auto_encrypt(settings, keys)
    elif not is_identity(settings.identity.node_name):
        raise RostraError(
            "the name of an admitted node may contain only letters, digits and . - _, and must start and end with a letter or digit: "
            "choose another with -node"
        )
    elif settings.admission.init:
        await _bootstrap_alone(loaded, keys, open_log, environment)
    elif open_log is not None:
        await _start_on_etcd(settings, keys, data, open_log, environment)
    elif (file := settings.admission.cluster_file) is not None:
        await _join_or_bootstrap(settings, keys, file, environment)
    else:
        await _join(settings, keys, read_invitation(settings.admission.invite), environment)


def _init_auto_encrypt(settings: Settings, keys: NodeKeys) -> None:
    """Creates the first files for ``auto_encrypt``: a CA for clients on a server, and an untrusted placeholder certificate on a client.

    A client cannot request its real certificate yet. It finds the servers by gossip, and may receive its token only while it runs.
    """
    authority = new_authority()
    if settings.admission.issues:
        keys.store_authority(authority)
        replace_file(keys.directory.client_authorities, authority.certificate)
    else:
        key = read_public_key(keys.public_key())
        replace_file(keys.directory.certificate, certify(authority, "client", key, keys.date(), keys.lifetime, ["waiting.invalid"]))


async def _refuse_second_cluster(settings: Settings, environment: Environment) -> None:
    if address := await find_any_server(settings, environment):
        flag = "-init-from" if settings.admission.init_from else "-init"
        raise RostraError(
            f"{flag}: a cluster already exists at {address}, and this server would bootstrap a second one. To join it, run rostra invite "
            f"-server there, and start this server with -invite-file instead of {flag}"
        )


async def _join_or_bootstrap(settings: Settings, keys: NodeKeys, file: ClusterFile, environment: Environment) -> None:
    """Joins a running cluster if one responds, and otherwise starts with the secrets in ``cluster.json``.

    Joining comes first because the file's secrets may be outdated. No cluster is bootstrapped if a server is found that does not know the
    file's CA. A server without ``-bootstrap-expect`` uses the file only after it has found another server that is waiting to bootstrap.
    """
    invite = file.invite(for_servers=True)
    joining_node = JoiningNode(settings, invite, environment)
    if not settings.server.voters_expected:
        if response := await joining_node.request_unless_bootstrapping(_admission_request(settings, keys, invite)):
            _store_admission(settings, keys, invite, response)
            return
    elif await joining_node.finds_cluster():
        await _join(settings, keys, invite, environment)
        return
    _start_from_file(settings, keys, file, _initial_secrets(file))
    log.info(
        "no existing cluster found: starting with the secrets in cluster.json", extra={"expected_servers": settings.server.voters_expected}
    )


async def _start_on_etcd(settings: Settings, keys: NodeKeys, data: DataDirectory, open_log: OpenLog, environment: Environment) -> None:
    """Performs the first start of a server on etcd. The log in etcd outlives all servers, so it takes precedence over the file.

    If a cluster responds although that log does not exist, the etcd settings are wrong, and no log is created.
    """
    file = settings.admission.cluster_file
    invite = read_invitation(settings.admission.invite) if file is None else file.invite(for_servers=True)
    async with open_log(invite.datacenter) as reader:
        initial_secrets = None
        if file is not None and (await reader.has_log() or not await JoiningNode(settings, invite, environment).finds_cluster()):
            initial_secrets = _initial_secrets(file)
        assignment = await reader.assignment_for(settings.identity.node_name, invite, initial_secrets=initial_secrets)
    if assignment.node_id:
        data.store_node_id(assignment.node_id)
    if file is None:
        await _join(settings, keys, invite, environment)
    else:
        _start_from_file(settings, keys, file, assignment.secrets, assignment.cluster_id)
        log.info("loaded cluster secrets from the log in etcd", extra={"epoch": assignment.secrets.epoch})


def _initial_secrets(file: ClusterFile) -> ClusterSecrets:
    """Returns the secrets in ``cluster.json`` for a new log, without the list of ancestor clusters.

    The ancestors are the lost clusters whose members were restored into this one. An empty log does not continue an earlier one. If it kept
    the ancestors of an exported file, restoring one of their backups would not restore the members.
    """
    return replace(file.cluster_secrets, ancestors=())


def _start_from_file(settings: Settings, keys: NodeKeys, file: ClusterFile, secrets: ClusterSecrets, cluster_id: str = "") -> None:
    """Writes a server's files from ``cluster.json``. No admission is needed: the server has the CA key, and stores its own record."""
    _store_secrets(keys, secrets, file.datacenter)
    credentials = NodeCredentials(
        node=settings.identity.node_name,
        datacenter=file.datacenter,
        domain=file.cluster_secrets.domain,
        is_server=True,
        fingerprint=file.cluster_secrets.fingerprints[0],
        token=_persisted_token_secret(settings, keys.directory.token),
        epoch=secrets.epoch,
        authorities=secrets.fingerprints,
        first_tokens=file.tokens,
        cluster_id=cluster_id,
        shares_key=bool(settings.admission.node_key),
    )
    keys.directory.write_credentials(credentials)
    keys.directory.token.unlink()


async def _bootstrap_alone(loaded: Loaded, keys: NodeKeys, open_log: OpenLog | None, environment: Environment) -> None:
    """Bootstraps a cluster with this server alone, for ``-init`` or ``-init-from BACKUP``.

    A process with ``-node-key-file`` may merely have lost its directory since the bootstrap. If the cluster recognises its key, it rejoins
    its server instead.
    """
    settings = loaded.settings
    if settings.admission.node_key:
        cluster_secrets, datacenter, backup = _bootstrap_secrets(loaded)
        invite = Invite((), cluster_secrets.fingerprints[0], "", True, 0, datacenter, cluster_secrets.domain)
        if response := await JoiningNode(settings, invite, environment).fetch_by_node_key(cluster_secrets.epoch):
            _store_admission(settings, keys, invite, response)
            return
        await _refuse_second_cluster(settings, environment)
    else:
        await _refuse_second_cluster(settings, environment)
        cluster_secrets, datacenter, backup = _bootstrap_secrets(loaded)
    await _bootstrap_cluster(settings, keys, cluster_secrets, datacenter, open_log, backup)


def _bootstrap_secrets(loaded: Loaded) -> tuple[ClusterSecrets, str, BackupPoint]:
    """Returns the secrets (new, or from the backup), the datacenter, and the index and time of the backup."""
    settings = loaded.settings
    if not settings.admission.init_from:
        return new_cluster_secrets(settings.dns.domain), settings.identity.datacenter, NO_BACKUP
    try:
        return secrets_in_backup(loaded)
    except RostraError as error:
        if not (mistake := why_no_cluster_file(settings.admission.init_from)):
            raise
        raise RostraError(f"{error} ({mistake})") from None


async def _bootstrap_cluster(
    settings: Settings, keys: NodeKeys, cluster_secrets: ClusterSecrets, datacenter: str, open_log: OpenLog | None, backup: BackupPoint
) -> None:
    if open_log is not None:
        async with open_log(datacenter, backup=backup) as reader:
            await reader.initialize_with(cluster_secrets)
    _store_secrets(keys, cluster_secrets, datacenter)
    if shares_directory_with_catalog(settings):
        admin = settings.acl.tokens.initial_management or str(uuid.uuid4())
        # The shell may have the servers of another cluster, from a granted file with the same loopback address.
        script = f"export CONSUL_HTTP_TOKEN={shlex.quote(admin)}\n{_address_line(settings)}unset CONSUL_HTTP_ADDRS\n"
        replace_file(keys.directory.admin_env, script.encode())
    credentials = NodeCredentials(
        node=settings.identity.node_name,
        datacenter=datacenter,
        domain=cluster_secrets.domain,
        is_server=True,
        is_first=True,
        backup_index=backup.last_index,
        backup_time_s=backup.time_s,
        backup_never_locked=not backup.has_locks,
        fingerprint=fingerprint(cluster_secrets.authority.encode()),
        token=_new_secret(settings),
        shares_key=bool(settings.admission.node_key),
    )
    keys.directory.write_credentials(credentials)
    file = keys.directory.admin_env if shares_directory_with_catalog(settings) else "admin.env in the data directory of the catalog"
    if settings.admission.init_from:
        guide = "docs/guides/operate/recovery.md#bootstrap-from-a-backup"
        log.info("cluster created from a backup: continue with the recovery steps", extra={"guide": guide, "token_file": file})
    else:
        log.info("cluster created: load the management token, then run rostra invite", extra={"file": file})


def _store_secrets(keys: NodeKeys, cluster_secrets: ClusterSecrets, datacenter: str) -> None:
    keys.store_cluster_secrets(cluster_secrets, CertificateNames.of(datacenter, cluster_secrets.domain))
    keys.store_gossip_keys(cluster_secrets.gossip_keys, is_server=True)


def _address_line(settings: Settings) -> str:
    """Returns the line of ``admin.env`` that points the CLI at this agent's HTTP API, or an empty string if there is no such address."""
    if settings.admission.is_apart and "gateway" not in settings.roles.run:
        return ""
    for scheme, port, hosts in (
        ("http", settings.ports.http, settings.addresses.http),
        ("https", settings.ports.https, settings.addresses.https),
    ):
        for host in hosts:
            if host.startswith(UNIX) and scheme == "http":
                return f"export CONSUL_HTTP_ADDR={shlex.quote(host)}\n"
            if port > 0 and not host.startswith(UNIX):
                reached = host if not is_unspecified(host) else "::1" if ":" in host else "127.0.0.1"
                return f"export CONSUL_HTTP_ADDR={shlex.quote(f'{scheme}://{host_port(reached, port)}')}\n"
    return ""


async def _join(settings: Settings, keys: NodeKeys, invite: Invite, environment: Environment) -> None:
    response = await JoiningNode(settings, invite, environment).request_admission(_admission_request(settings, keys, invite))
    _store_admission(settings, keys, invite, response)


def _admission_request(settings: Settings, keys: NodeKeys, invite: Invite) -> AdmitRequestFactory:
    node, public_key = settings.identity.node_name, keys.public_key()
    request = Admit(invite.secret, invite.expires_s, node, public_key.decode(), _persisted_token_secret(settings, keys.directory.token))
    return partial(signed, replace(request, is_edge=settings.roles.is_replica), keys.directory.key.read_bytes())


def _store_admission(settings: Settings, keys: NodeKeys, invite: Invite, response: AdmissionResponse) -> None:
    directory = keys.directory
    if response.cluster_secrets is not None:
        _store_secrets(keys, response.cluster_secrets, invite.datacenter)
    else:
        keys.store_certificate(response.certificate, response.authority)
        if not settings.roles.is_replica:
            keys.store_gossip_keys(response.gossip_keys, is_server=False)
    credentials = NodeCredentials(
        node=settings.identity.node_name,
        datacenter=invite.datacenter,
        domain=invite.domain,
        is_server=response.cluster_secrets is not None,
        fingerprint=invite.fingerprint,
        token=_persisted_token_secret(settings, directory.token),
        servers=response.servers,
        epoch=response.epoch,
        issuers=response.issuers,
        shares_key=bool(settings.admission.node_key),
    )
    directory.write_credentials(credentials)
    directory.token.unlink()
    log.info(
        "admitted to the cluster", extra={"as": "server" if credentials.is_server else "replica" if settings.roles.is_replica else "client"}
    )


def _new_secret(settings: Settings) -> str:
    key = settings.admission.node_key
    return token_of(key, settings.identity.node_name) if key else str(uuid.uuid4())


def _persisted_token_secret(settings: Settings, file: Path) -> str:
    """Returns the secret that this node has chosen for its token, and creates it if ``file`` has none for this node name.

    The secret is on disk before it is sent, so that a server recognises the node after a crash.
    """
    node = settings.identity.node_name
    name, _, secret = (file.read_text(errors="replace") if file.exists() else "").partition(" ")
    if name != node or not is_uuid(secret):
        secret = _new_secret(settings)
        replace_file(file, f"{node} {secret}".encode())
    return secret
