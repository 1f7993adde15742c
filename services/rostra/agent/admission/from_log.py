"""Reads the log for a server that is not a member of it yet, where the log is not in the data directory
(docs/design/admission.md#on-etcd)."""

from __future__ import annotations

import asyncio
import logging
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Final, NamedTuple, Protocol, TypeVar

from msgspec.structs import replace

from rostra.agent.admission.log_rules import Known, node_id_of_name, require_unused, secrets_for
from rostra.catalog.driver.replay import Replayed, replay
from rostra.catalog.store.store import fold
from rostra.common.admission.directory import NodeCredentials
from rostra.common.admission.invitation import Invite
from rostra.common.loop.until_first_ends import run_until_first_ends
from rostra.common.model.access import SetSecrets
from rostra.common.model.admission import ClusterSecrets
from rostra.common.model.commands import encode_command
from rostra.common.model.consensus import AttachEvent
from rostra.common.model.first_index import NO_BACKUP, Saved
from rostra.errors import Conflict, RostraError, Unsupported

log = logging.getLogger("rostra.agent")

Result = TypeVar("Result")

ASK_S: Final = 3.0
TRY_AGAIN_S: Final = 0.5


class OutsideLog(Protocol):
    """A log that can be read while no server runs. ``rostra.consensus.etcd.visitor`` describes the methods."""

    prefix: str

    @property
    def server_names(self) -> Sequence[str]: ...

    async def cluster_id(self, within_s: float) -> str: ...

    async def run(self) -> None: ...

    def read(self, within_s: float) -> AsyncIterator[AttachEvent]: ...

    async def append(self, command: bytes, *, level: int, after_index: int) -> None: ...


class Place(NamedTuple):
    """What the log gives to a new server."""

    secrets: ClusterSecrets
    node_id: str
    """That of the former server with its name; empty if there was none."""
    cluster_id: str


class LogReader:
    """The methods wait while the log is out of reach, except ``check``. They raise ``RostraError`` if the server must not start."""

    def __init__(self, outside: OutsideLog) -> None:
        self._log = outside
        self._logged = ""

    async def has_log(self) -> bool:
        """Whether the log exists. It may be empty."""
        return bool(await self._patiently(lambda: self._log.cluster_id(ASK_S)))

    async def place_for(self, name: str, invite: Invite, *, first_secrets: ClusterSecrets | None) -> Place:
        """Returns when no server with this name has a lease. An empty log gets ``first_secrets``. Without them, the log must exist."""

        async def find() -> Place:
            while True:
                store = (await self._read(first_secrets)).state.store
                secrets, node_id = secrets_for(store, Known((invite.fingerprint,), invite.secret)), node_id_of_name(store, name)
                if not self._has_lease(name):
                    return Place(secrets, node_id, await self._log.cluster_id(ASK_S))
                log.warning("a server with this name has a lease in etcd: waiting for its end", extra={"node": name})
                while self._has_lease(name):  # noqa: ASYNC110
                    await asyncio.sleep(TRY_AGAIN_S)

        if first_secrets is None and not await self.has_log():
            raise RostraError(
                f"etcd has no log at {self._log.prefix}, but the cluster has begun: check the endpoints and the prefix. If etcd has lost "
                "the log, save a running server's copy with rostra snapshot save -stale FILE, stop all servers, and restore from a backup"
            )
        return await self._following(find)

    async def begin_with(self, saved: ClusterSecrets) -> None:
        """Gives an empty log the secrets of a backup."""

        async def begin() -> None:
            require_unused((await self._read(saved)).state.store, saved)

        await self._following(begin)

    async def check(self, credentials: NodeCredentials) -> None:
        """For an admitted server whose settings may lead to another log now. It starts also while etcd is down, to report that."""
        try:
            cluster_id = await self._log.cluster_id(ASK_S)
        except RostraError:
            return
        if cluster_id not in ("", credentials.cluster_id):
            await self.secrets(credentials)

    async def secrets(self, credentials: NodeCredentials) -> ClusterSecrets | None:
        """The present secrets for an admitted server; None if the log is missing or empty."""

        async def find() -> ClusterSecrets | None:
            found, known = await self._read(None), Known((credentials.fingerprint, *credentials.authorities), credentials.token)
            return None if found.is_empty else secrets_for(found.state.store, known)

        return await self._following(find) if await self.has_log() else None

    def _has_lease(self, name: str) -> bool:
        return fold(name) in map(fold, self._log.server_names)

    async def _read(self, first_secrets: ClusterSecrets | None) -> Replayed:
        """Of several servers that find the log empty, one appends its secrets, and all read these."""
        while (found := await replay(self._log.read(ASK_S))).is_empty and first_secrets is not None:
            command = encode_command(SetSecrets(replace(first_secrets, epoch=first_secrets.epoch + 1)), uuid.uuid4().bytes)
            await self._log.append(command.data, level=command.level, after_index=found.state.log_index)
        return found

    async def _following(self, work: Callable[[], Awaitable[Result]]) -> Result:
        """Follows the log until ``work`` is done."""
        results: list[Result] = []

        async def do() -> None:
            results.append(await self._patiently(work))

        await run_until_first_ends(follow=self._log.run(), read=do())
        return results[0]

    async def _patiently(self, work: Callable[[], Awaitable[Result]]) -> Result:
        """Repeats ``work`` after each error that may pass."""
        while True:
            try:
                return await work()
            except (Conflict, Unsupported) as error:
                raise RostraError(f"etcd at {self._log.prefix}: {error}") from None
            except RostraError as error:
                if str(error) != self._logged:
                    self._logged = str(error)
                    log.warning("this server waits for the secrets in etcd", extra={"reason": self._logged})
            await asyncio.sleep(TRY_AGAIN_S)


class OpenLog(Protocol):
    """Connects to the log of the datacenter with this name. If there is none yet, it will begin above ``backup``."""

    def __call__(self, datacenter: str, *, backup: Saved = NO_BACKUP) -> AbstractAsyncContextManager[LogReader]: ...
