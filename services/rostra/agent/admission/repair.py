"""Checks and repairs the keys and certificates of an admitted node, before its roles start
(docs/reference/agent-lifecycle.md#credentials).

A server rebuilds a corrupt file from its other files. Any node can also fetch replacements from a server's admission port. Only the private
key and ``node.json`` cannot be recovered. If a repair is interrupted, the next start repeats it.

An *authority* is a CA. The *epoch* is the generation number of the cluster secrets (the CA with its key, and the gossip keys).
``node.json`` holds the node's name, token and known servers. ``admission.is_on`` is true in a secure cluster. Otherwise the files are those
of Consul's ``auto_encrypt``, and ``admission.issues`` marks a server, which has a CA for clients. A ``node_key`` is a private key that the
operator supplies with ``-node-key-file``.
"""

import asyncio
import logging
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from ssl import PEM_FOOTER
from typing import Final

import msgspec
from cryptography import x509

from rostra.agent.admission.environment import Environment
from rostra.agent.admission.exchange import AdmissionResponse, Renew, ShowAuthority
from rostra.agent.admission.joining_node import RETRY_DELAY_S, authorities_in
from rostra.agent.admission.keys import FILE_POLL_INTERVAL_S, NodeKeys
from rostra.agent.admission.servers import NoAnswer, admission_addresses, first_response, own_catalog_ports
from rostra.agent.admission.signatures import signed
from rostra.agent.tls.authority import fingerprint, public_part
from rostra.agent.tls.connector import CertificateNames
from rostra.common.admission.directory import NodeCredentials
from rostra.common.files.durable import replace_file
from rostra.common.model.admission import ClusterSecrets
from rostra.common.net.client_tls import client_context
from rostra.config import Settings
from rostra.errors import ConfigError, PermissionDenied, RostraError, Unavailable
from rostra.gossip.storage import PoolStorage

log = logging.getLogger("rostra.agent")

REPAIRED: Final = "a damaged file was replaced"
ADMIN_ADVICE: Final = (
    "copy it from where you keep the management token. If there is no other copy, create a new one "
    "(docs/guides/operate/access-control.md), or move the file away"
)


class FileRepair:
    """Finds and replaces the corrupt files of a node that has completed its first start. Methods may block, as nothing else runs yet."""

    def __init__(self, settings: Settings, keys: NodeKeys, environment: Environment) -> None:
        self._settings = settings
        self._keys = keys
        self._directory = keys.directory
        self._environment = environment

    def corrupt_files(self) -> list[Path]:
        """Returns the files that ``repair`` would replace. Raises ``RostraError`` for corruption that only the operator can repair."""
        directory, admission = self._directory, self._settings.admission
        if not admission.is_on:
            return self._corrupt_auto_encrypt_files()
        if not admission.node_key and not is_intact(directory.key, public_part):
            raise RostraError(f"{directory.key} contains no PEM-encoded private key: {directory.recovery_advice()}")
        readers: dict[Path, Callable[[bytes], object]] = {
            directory.key: public_part,
            directory.certificate: _parse_certificates,
            directory.authority: _parse_certificates,
        }
        if self._settings.server.enabled:
            readers[directory.authority_key] = public_part
            if directory.secrets.exists():  # a server with an old data directory initially lacks this file
                readers[directory.secrets] = _parse_secrets
        return [file for file, read in readers.items() if not is_intact(file, read)] + self._corrupt_keyrings()

    async def repair(self) -> None:
        """Replaces the corrupt files, and waits if that needs a server and none responds. Raises ``RostraError``.

        The caller must hold the lock of the data directory.
        """
        corrupt = self.corrupt_files()
        if not self._settings.admission.is_on:
            self._repair_auto_encrypt(corrupt)
        else:
            credentials = self._directory.read_credentials()
            assert credentials is not None, "the node is admitted"
            if self._directory.key in corrupt:
                replace_file(self._directory.key, self._settings.admission.node_key)
            if corrupt != [self._directory.key]:
                await self._repair_secrets(credentials, corrupt)
        for file in corrupt:
            log.warning(REPAIRED, extra={"file": file})

    async def wait_for_writer(self) -> None:
        """Waits until another process has replaced the corrupt files. Called by a process that only reads them."""
        if not (corrupt := self.corrupt_files()):
            return
        advice = "start or restart the gossip process to replace the file"
        log.warning("file is corrupt: waiting for a replacement", extra={"file": corrupt[0], "advice": advice})
        while self.corrupt_files():  # noqa: ASYNC110
            await asyncio.sleep(FILE_POLL_INTERVAL_S)

    def check_admin_env(self) -> None:
        """Warns if ``admin.env`` is incomplete. The agent no longer needs it, but it may be the only copy of the management token."""
        file = self._directory.admin_env
        try:
            text = file.read_bytes()
        except OSError:
            return
        if b"CONSUL_HTTP_TOKEN=" not in text or not text.endswith(b"\n"):
            log.warning("management token file is empty or incomplete", extra={"file": file, "advice": ADMIN_ADVICE})

    def _corrupt_keyrings(self) -> list[Path]:
        if "gossip" not in self._settings.roles.run:
            return []
        corrupt = []
        for pool in ("lan", "wan") if self._settings.server.enabled else ("lan",):
            storage = PoolStorage(self._directory.data / "gossip", pool)
            try:
                storage.load_keys()
            except ConfigError:
                storage.keyring_file.read_bytes()  # raises ``OSError`` for another user's file, which is unreadable rather than corrupt
                corrupt.append(storage.keyring_file)
        return corrupt

    async def _repair_secrets(self, credentials: NodeCredentials, corrupt: Sequence[Path]) -> None:
        """Rewrites the files from a server's own secrets, or from a server's response. The running node fetches newer secrets later."""
        secrets = self._secrets_from_own_files(credentials, corrupt) if credentials.is_server else None
        if secrets is None:
            response = await self._fetch(credentials, corrupt)
            secrets, gossip_keys = response.cluster_secrets, response.gossip_keys
            if secrets is None:
                self._keys.store_certificate(response.certificate, response.authority)
        if secrets is not None:
            gossip_keys = secrets.gossip_keys
            if self._directory.certificate in corrupt:
                self._directory.certificate.unlink(missing_ok=True)
            self._keys.store_cluster_secrets(
                secrets, CertificateNames.of(credentials.datacenter, credentials.domain), self._settings.addresses.advertise
            )
        for file in self._corrupt_keyrings():
            PoolStorage(file.parent, file.stem).save_keys(gossip_keys)

    def _secrets_from_own_files(self, credentials: NodeCredentials, corrupt: Sequence[Path]) -> ClusterSecrets | None:
        """Rebuilds a server's secrets from its intact files, or returns None if they do not suffice. A lone server has no other source."""
        directory = self._directory
        has_keyring = "gossip" in self._settings.roles.run and directory.data / "gossip" / "lan.keyring" not in corrupt
        if directory.secrets.exists() and directory.secrets not in corrupt:
            secrets = _parse_secrets(directory.secrets.read_bytes())
        elif directory.authority in corrupt or directory.authority_key in corrupt:
            return None
        else:
            authority, *former = _parse_certificates(directory.authority.read_bytes())
            # The rest of the chain is cross-certificates ("bridges"), in which a former CA signs the next one.
            bridges = () if directory.certificate in corrupt else tuple(_parse_certificates(directory.certificate.read_bytes())[1:])
            key = directory.authority_key.read_text()
            secrets = ClusterSecrets(authority, key, (), credentials.domain, 0, tuple(former), bridges, trusts_former=bool(former))
        if not secrets.epoch and has_keyring:  # the keyring is authoritative until the log has the secrets
            secrets = msgspec.structs.replace(secrets, gossip_keys=self._keys.gossip_keys())
        return secrets if secrets.gossip_keys or not self._corrupt_keyrings() else None

    async def _fetch(self, credentials: NodeCredentials, corrupt: Sequence[Path]) -> AdmissionResponse:
        settings, logged = self._settings, ""
        files = ", ".join(map(str, corrupt))
        known = credentials.issuers or [f"{each.rpartition(':')[0]}:{settings.ports.admission}" for each in credentials.servers]
        while True:
            addresses = [*known, *await admission_addresses(settings, settings.admission.known_ports), *await own_catalog_ports(settings)]
            try:
                return await first_response(addresses, partial(self._fetch_from, credentials, self._directory.authority not in corrupt))
            except PermissionDenied as error:
                raise RostraError(
                    f"{files}: corrupt, and the servers refused to send a replacement ({error}): {self._directory.recovery_advice()}"
                ) from None
            except NoAnswer as failure:
                if str(failure) != logged:
                    logged = str(failure)
                    advice = f"start a server, or specify one with -retry-join. If that is impossible, {self._directory.recovery_advice()}"
                    extra = {"file": files, "reason": logged, "advice": advice}
                    log.warning("file is corrupt, and no server has sent a replacement yet: retrying", extra=extra)
            await asyncio.sleep(RETRY_DELAY_S)

    async def _fetch_from(self, credentials: NodeCredentials, has_authority: bool, address: str) -> AdmissionResponse:
        name, key = CertificateNames.of(credentials.datacenter, credentials.domain).server, self._directory.key.read_bytes()
        trusted = self._directory.authority.read_text() if has_authority else await self._fetch_authority(credentials, address, name)
        advertised = self._settings.addresses.advertise
        report = Renew(
            credentials.node, public_part(key).decode(), credentials.token, epoch=credentials.epoch, advertised=advertised, quiet=True
        )
        response = await self._environment.send(address, client_context(authorities=trusted), name, partial(signed, report, key))
        if not (
            response.cluster_secrets
            if credentials.is_server
            else response.certificate and (response.gossip_keys or not self._corrupt_keyrings())
        ):
            raise Unavailable(f"{address}: the response does not contain the cluster secrets")
        return response

    async def _fetch_authority(self, credentials: NodeCredentials, address: str, name: str) -> str:
        """Fetches the server's CA certificates, and returns the newest CA that this node knows. An older one may have been compromised."""
        newest = credentials.authorities[0] if credentials.authorities else credentials.fingerprint
        response = await self._environment.send(address, client_context(is_verified=False), name, ShowAuthority())
        for each in authorities_in(response):
            if fingerprint(each) == newest:
                return each.decode()
        raise Unavailable(f"{address}: the server does not recognize this node's CA")

    def _corrupt_auto_encrypt_files(self) -> list[Path]:
        directory = self._directory
        readers: dict[Path, Callable[[bytes], object]] = {
            directory.client_authorities: _parse_certificates,
            directory.authority: _parse_certificates,
        }
        readers |= {directory.authority_key: public_part} if self._settings.admission.issues else {directory.key: public_part}
        readers |= {} if self._settings.admission.issues else {directory.certificate: _parse_certificates}
        corrupt = [file for file, read in readers.items() if file.exists() and not is_intact(file, read)]
        if self._settings.admission.issues and (lost := [file for file in corrupt if file != directory.client_authorities]):
            raise RostraError(
                f"{lost[0]} is corrupt: move the directory {directory.path} away, and start again. This server then creates a new "
                "client CA, which applications must fetch again"
            )
        return corrupt

    def _repair_auto_encrypt(self, corrupt: Sequence[Path]) -> None:
        """Resets the corrupt ``auto_encrypt`` files. If the certificate is deleted, the caller repeats the first start.

        The running node then fetches the CAs of the other servers again, and a client also requests a new certificate.
        """
        directory = self._directory
        if self._settings.admission.issues:
            replace_file(directory.client_authorities, directory.authority.read_bytes())
            return
        has_certificate = list(corrupt) == [directory.client_authorities]
        for file in corrupt if has_certificate else (directory.authority, *corrupt, directory.certificate):
            file.unlink(missing_ok=True)


def is_intact(file: Path, read: Callable[[bytes], object]) -> bool:
    """Whether the file exists and ``read`` accepts its content. Raises ``OSError`` if the file cannot be read."""
    try:
        read(file.read_bytes())
    except FileNotFoundError, ValueError, msgspec.DecodeError:
        return False
    return True


def _parse_certificates(data: bytes) -> list[str]:
    """Splits PEM data into certificates. Raises ``ValueError`` if any is invalid, or if the last is truncated, which libraries ignore."""
    *blocks, rest = data.decode().split(PEM_FOOTER)
    if rest.strip() or not blocks:
        raise ValueError("truncated")
    found = [f"{block.lstrip()}{PEM_FOOTER}\n" for block in blocks]
    for each in found:
        x509.load_pem_x509_certificate(each.encode())
    return found


def _parse_secrets(data: bytes) -> ClusterSecrets:
    return msgspec.json.decode(data, type=ClusterSecrets)
