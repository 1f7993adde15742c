"""Reads the cluster secrets from the replicated log in etcd, before a server's roles start (docs/design/admission.md#on-etcd).

A server on etcd may have an empty data directory at every start, so it takes the CA, the gossip keys and its former node ID from the log.
The *epoch* is the generation number of the secrets. Every running server holds a lease in etcd under its name. A server recognises its own
cluster's log by a CA fingerprint or a token secret (``ClusterEvidence``).
"""

import asyncio
import logging
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Final, NamedTuple, Protocol

from msgspec.structs import replace

from rostra.agent.admission.log_rules import ClusterEvidence, node_id_of_name, require_unused, secrets_for
from rostra.catalog.driver.replay import Replayed, replay
from rostra.catalog.store.store import fold
from rostra.common.admission.directory import NodeCredentials
from rostra.common.admission.invitation import Invite
from rostra.common.loop.until_first_ends import run_until_first_ends
from rostra.common.model.access import SetSecrets
from rostra.common.model.admission import ClusterSecrets
from rostra.common.model.commands import encode_command
from rostra.common.model.consensus import AttachEvent
from rostra.common.model.first_index import NO_BACKUP, BackupPoint
from rostra.errors import Conflict, RostraError, Unsupported

log = logging.getLogger("rostra.agent")


REQUEST_TIMEOUT_S: Final = 3.0
RETRY_DELAY_S: Final = 0.5


class ExternalLog(Protocol):
    """A log that can be read while no server runs. ``rostra.consensus.etcd.startup_client`` implements it.

    ``server_names`` lists the servers that hold a lease, and ``cluster_id`` is empty if there is no log. ``read`` yields the newest
    snapshot and all later entries. ``append`` takes effect only if the log still ends at ``after_index``. These two work only while ``run``
    follows the log.
    """

    prefix: str

    @property
    def server_names(self) -> Sequence[str]: ...

    async def cluster_id(self, within_s: float) -> str: ...

    async def run(self) -> None: ...

    def read(self, within_s: float) -> AsyncIterator[AttachEvent]: ...

    async def append(self, command: bytes, *, level: int, after_index: int) -> None: ...


class ServerAssignment(NamedTuple):
    """The secrets and IDs that a new server takes from the log."""

    secrets: ClusterSecrets
    node_id: str
    """The node ID of the former server with the same name, or empty if there was none."""
    cluster_id: str


class LogReader:
    """Reads the secrets from the log. Methods raise ``RostraError`` if the server must not start.

    All methods except ``check`` keep retrying while etcd is unreachable.
    """

    def __init__(self, external_log: ExternalLog) -> None:
        self._log = external_log
        self._last_logged_error = ""

    async def has_log(self) -> bool:
        """Whether the log exists. It may be empty."""
        return bool(await self._retrying(lambda: self._log.cluster_id(REQUEST_TIMEOUT_S)))

    async def assignment_for(self, name: str, invite: Invite, *, initial_secrets: ClusterSecrets | None) -> ServerAssignment:
        """Returns the secrets and IDs for a new server, once no other server with this name holds a lease in etcd.

        An empty log is initialized with ``initial_secrets``. If that is None, the log must already exist.
        """

        async def find() -> ServerAssignment:
            while True:
                store = (await self._read(initial_secrets)).state.store
                secrets, node_id = secrets_for(store, ClusterEvidence((invite.fingerprint,), invite.secret)), node_id_of_name(store, name)
                if not self._has_lease(name):
                    return ServerAssignment(secrets, node_id, await self._log.cluster_id(REQUEST_TIMEOUT_S))
                log.warning("another server with this name holds a lease in etcd: waiting for it to expire", extra={"node": name})
                while self._has_lease(name):  # noqa: ASYNC110
                    await asyncio.sleep(RETRY_DELAY_S)

        if initial_secrets is None and not await self.has_log():
            raise RostraError(
                f"etcd has no log at {self._log.prefix}, but the cluster was already bootstrapped: check the endpoints and the prefix. "
                "If etcd has lost the log, save a running server's copy with rostra snapshot save -stale FILE, stop all servers, "
                "and restore from a backup"
            )
        return await self._while_following(find)

    async def initialize_with(self, saved: ClusterSecrets) -> None:
        """Initializes an empty log with the secrets of a backup."""

        async def initialize() -> None:
            require_unused((await self._read(saved)).state.store, saved)

        await self._while_following(initialize)

    async def check(self, credentials: NodeCredentials) -> None:
        """Raises ``RostraError`` if the settings of an admitted server now point to the log of another cluster.

        Passes if etcd is down, so that the server can start and report the outage.
        """
        try:
            cluster_id = await self._log.cluster_id(REQUEST_TIMEOUT_S)
        except RostraError:
            return
        if cluster_id not in ("", credentials.cluster_id):
            await self.secrets(credentials)

    async def secrets(self, credentials: NodeCredentials) -> ClusterSecrets | None:
        """Returns the current secrets for an admitted server, or None if the log is missing or empty."""

        async def find() -> ClusterSecrets | None:
            found, known = await self._read(None), ClusterEvidence((credentials.fingerprint, *credentials.authorities), credentials.token)
            return None if found.is_empty else secrets_for(found.state.store, known)

        return await self._while_following(find) if await self.has_log() else None

    def _has_lease(self, name: str) -> bool:
        return fold(name) in map(fold, self._log.server_names)

    async def _read(self, initial_secrets: ClusterSecrets | None) -> Replayed:
        """Replays the log, after appending ``initial_secrets`` if it is empty. If several servers race, one append wins, and all read
        it."""
        while (found := await replay(self._log.read(REQUEST_TIMEOUT_S))).is_empty and initial_secrets is not None:
            command = encode_command(SetSecrets(replace(initial_secrets, epoch=initial_secrets.epoch + 1)), uuid.uuid4().bytes)
            await self._log.append(command.data, level=command.level, after_index=found.state.log_index)
        return found

    async def _while_following[Result](self, work: Callable[[], Awaitable[Result]]) -> Result:
        """Follows the log in the background while ``work`` runs, and returns the result of ``work``."""
        results: list[Result] = []

        async def do() -> None:
            results.append(await self._retrying(work))

        await run_until_first_ends(follow=self._log.run(), read=do())
        return results[0]

    async def _retrying[Result](self, work: Callable[[], Awaitable[Result]]) -> Result:
        """Returns the result of ``work``, and retries it after each error that may be temporary."""
        while True:
            try:
                return await work()
            except (Conflict, Unsupported) as error:
                raise RostraError(f"etcd at {self._log.prefix}: {error}") from None
            except RostraError as error:
                if str(error) != self._last_logged_error:
                    self._last_logged_error = str(error)
                    log.warning("waiting for the cluster secrets in etcd", extra={"reason": self._last_logged_error})
            await asyncio.sleep(RETRY_DELAY_S)


class OpenLog(Protocol):
    """Connects to the log of the named datacenter. If no log exists yet, its indexes will start above those of ``backup``."""

    def __call__(self, datacenter: str, *, backup: BackupPoint = NO_BACKUP) -> AbstractAsyncContextManager[LogReader]: ...
