"""Gives an election candidate access to this catalog's state, for ``Elect`` streams that arrive at the catalog itself."""

from collections.abc import Awaitable, Callable

from rostra.catalog.authorization.command_permissions import check_command
from rostra.catalog.serving.key_reads import get_keys
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import FreshReads
from rostra.catalog.serving.write_service import ClientWrites
from rostra.common.model.authors import Author, client_author
from rostra.common.model.consistency import Consistency
from rostra.common.model.keys import KeyOperation, KeyValue, KeyVerb
from rostra.common.model.sessions import CreateSession, DestroySession, Session
from rostra.common.model.topics import key_topic
from rostra.v1.common_pb2 import RequestHeader
from rostra.v1.sessions_pb2 import ElectRequest


class CatalogElectionAccess:
    """Implements ``ElectionAccess``. ``create`` and ``renew`` are the operations of the servicer. A candidate whose token has lost its
    permissions may still withdraw."""

    def __init__(
        self,
        parts: CatalogParts,
        request: ElectRequest,
        create: Callable[[Session, RequestHeader], Awaitable[tuple[Session, int]]],
        renew: Callable[[str], Awaitable[Session]],
    ) -> None:
        self._parts = parts
        self._reads = FreshReads(parts)
        self._client_writes = ClientWrites(parts)
        self._header = request.header
        self._lock = KeyOperation(KeyVerb.LOCK, request.key)
        self._create = create
        self._renew = renew
        self._author: Author = client_author("")

    @property
    def record(self) -> KeyValue | None:
        return next(iter(get_keys(self._parts.driver.state, [self._lock.key]))).record

    async def create_session(self, session: Session) -> Session:
        with self._parts.audit.record_denial(self._lock, self._header.request_id):
            await self._client_writes.check(self._lock, self._header)
        self._author = client_author((await self._parts.access.caller()).accessor_id)
        return (await self._create(session, self._header))[0]

    async def renew_session(self, session_id: str) -> Session:
        session = await self._renew(session_id)
        await self._reads.wait(Consistency.DEFAULT)
        return session

    async def destroy_session(self, session_id: str) -> None:
        await self._parts.writes.write(DestroySession(session_id), author=self._author)

    async def write(self, operation: KeyOperation) -> None:
        if operation.verb is KeyVerb.LOCK:
            await self._client_writes.check(operation, RequestHeader())
        await self._parts.writes.write(operation, author=self._author)

    async def wait_for_change(self, known: KeyValue | None, session: Session) -> None:
        if self._parts.access.is_on:
            caller = await self._parts.access.caller()
            for command in (self._lock, CreateSession(session)):
                check_command(command, caller, self._parts.driver.state.store)
        if self.record == known:
            await self._reads.changed(Consistency.STALE, key_topic(self._lock.key))
