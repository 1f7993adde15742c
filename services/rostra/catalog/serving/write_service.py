"""The steps that the writes of all servicers share: check the caller's permissions, propose the command, and record it in the audit log.

A command on a record that does not exist, such as destroying an unknown session, requires no permission. It is kept out of the log if it is
*idle*, which means that it would change nothing (``idle_commands``). ``IS_SYNC`` is true while an agent syncs its own node; the agent is
then recorded as the write's author.
"""

from rostra.catalog.audit.audit_log import CLIENT_LEFT
from rostra.catalog.authorization.command_permissions import check_command
from rostra.catalog.core.results import CommandOutcome
from rostra.catalog.driver.command_writer import CommandWriter, OutcomeCallback
from rostra.catalog.driver.node_operations import with_nodes_by_name
from rostra.catalog.serving.idle_commands import is_idle
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import FreshReads, timeout_s
from rostra.catalog.serving.transaction_reads import without_hidden_reads
from rostra.common.access.caller import Caller
from rostra.common.loop.time_slices import start_request
from rostra.common.model.authors import Author, client_author
from rostra.common.model.changes import Command
from rostra.common.model.consistency import Consistency
from rostra.common.model.keys import Transaction
from rostra.common.role_clients.streams import milliseconds
from rostra.common.rpc.caller import IS_SYNC, TOKEN
from rostra.common.tracing.steps import STEP, Step, kind_of, start_step
from rostra.errors import PermissionDenied, RostraError
from rostra.v1 import common_pb2


class ClientWrites:
    """Authorizes and proposes the writes of clients. The servers' own writes use ``CommandWriter`` directly, and need no permission."""

    def __init__(self, parts: CatalogParts) -> None:
        self._access = parts.access
        self._audit = parts.audit
        self._driver = parts.driver
        self._reads = FreshReads(parts, for_writes=True)
        self._writes = parts.writes

    async def write(self, command: Command, header: common_pb2.RequestHeader) -> int:
        """Like ``CommandWriter.write``, on behalf of the caller. Raises ``PermissionDenied`` if the caller may not propose the command."""
        with self._audit.record(command, header.request_id) as recording:
            caller = await self._reads.caller(header)
            author = client_author(caller.accessor_id, IS_SYNC.get())
            index = await self._write(command, caller, author, header.request_id, timeout_s(header))
            recording.outcome = CommandOutcome(index)
        return index

    def admit(self, command: Command, caller: Caller, request_id: bytes) -> Command | None:
        """Authorizes a command, and returns it as it must be proposed.

        Returns None if it required no permission; only ``write_when_fresh`` can handle that. Raises ``PermissionDenied`` even for a
        repeated request, because knowing a request ID grants nothing.
        """
        state = self._driver.state
        if isinstance(command, Transaction):
            command = with_nodes_by_name(command)
        is_covered = check_command(command, caller, state.store, is_repeated=state.results.is_repeat(request_id, command))
        return _hide_reads(command, caller) if is_covered else None

    async def write_when_fresh(
        self,
        command: Command,
        caller: Caller,
        author: Author,
        request_id: bytes,
        timeout_s: float | None,
        on_done: OutcomeCallback,
        trace: str,
    ) -> None:
        """Performs a write from a stream that ``admit`` could not decide, once the state is fresh. Calls ``on_done`` exactly once, even if
        cancelled."""
        outcome, step = CLIENT_LEFT, start_step("catalog", "check rights", trace) if trace else Step("")
        STEP.set(step)
        try:
            await self._reads.wait(Consistency.DEFAULT, timeout_s)
            await start_request()  # thousands of transactions may have waited for the same barrier
            outcome = CommandOutcome(await self._write(command, caller, author, request_id, timeout_s))
        except RostraError as error:
            outcome = CommandOutcome(0, error)
        finally:
            step.end(kind_of(outcome.error))
            on_done(outcome)

    async def check(self, command: Command, header: common_pb2.RequestHeader) -> None:
        """Raises ``PermissionDenied`` if the caller may not propose the command."""
        if self._access.is_on:
            caller = await self._reads.caller(header)
            check_command(command, caller, self._driver.state.store)

    def permits_now(self, command: Command) -> bool:
        """Whether the caller may propose the command according to the local state, which may be behind. The leader must still ``check``."""
        caller = self._access.caller_now(TOKEN.get())
        try:
            return caller is not None and check_command(command, caller, self._driver.state.store)
        except PermissionDenied:
            return False

    async def _write(self, command: Command, caller: Caller, author: Author, request_id: bytes, timeout_s: float | None) -> int:
        """Authorizes and proposes the command. The state must be fresh, because a record that is still missing here would need no
        permission."""
        admitted, state = self.admit(command, caller, request_id), self._driver.state
        if admitted is None:
            admitted = _hide_reads(command, caller)
            if request_id not in state.results and is_idle(admitted, state):
                return state.applied_index
        return await self._writes.write(admitted, request_id=request_id, timeout_s=timeout_s, author=author)


def _hide_reads(command: Command, caller: Caller) -> Command:
    """Returns a transaction without the reads of records that the caller may not see. Other commands are unchanged."""
    return without_hidden_reads(command, caller) if isinstance(command, Transaction) else command


class UncheckedWriter:
    """Proposes the writes of the roles in this process without any checks. Used only while access control and the audit log are both
    off."""

    def __init__(self, writes: CommandWriter) -> None:
        self._writes = writes

    async def write(self, command: Command, *, request_id: bytes = b"", timeout_s: float | None = None) -> int:
        return await self._writes.write(command, request_id=request_id, timeout_s=timeout_s, author=client_author("", IS_SYNC.get()))


class InProcessWriter:
    """Authorizes and proposes the writes of the roles in this process, each with the token of its task."""

    def __init__(self, writes: ClientWrites) -> None:
        self._writes = writes

    async def write(self, command: Command, *, request_id: bytes = b"", timeout_s: float | None = None) -> int:
        """Like ``ClientWrites.write``, but without a request header."""
        timeout_ms = 0 if timeout_s is None else milliseconds(timeout_s)
        try:
            return await self._writes.write(command, common_pb2.RequestHeader(request_id=request_id, timeout_ms=timeout_ms))
        except PermissionDenied as error:
            if trace := STEP.get().trace:
                start_step("catalog", "write", trace).end(kind_of(error))
            raise
