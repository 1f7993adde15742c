"""Validates an uploaded backup file, and restores it by proposing its records to the log as a series of parts.

The whole file is validated before the first part is proposed. Meanwhile the parts are kept in a temporary file (``TMPDIR``), not in memory.
The file has no name, so no other user can open it and it disappears with the process. Each part is proposed after the previous one has been
applied here. A failure before the last part leaves the catalog unchanged, because every server discards an incomplete restore.

A secure cluster, in which nodes must be admitted, restores under ``RestoreTerms``, which keep revoked tokens from coming back. A cluster's
ancestors are the clusters whose backups it has restored. A *revived* record is a deleted ACL record that the caller wants back. *Virtual
nodes* hold the services of applications without an agent.
"""

import asyncio
import logging
import os
import secrets
import tempfile
import time
import weakref
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Generator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import IO, Final, NamedTuple

from msgspec.structs import replace

from rostra.catalog.backup.backup import PartMaker, compress_frames
from rostra.catalog.backup.index_jump import IndexJump, raise_index_above
from rostra.catalog.backup.management_records import ManagementRecords
from rostra.catalog.backup.memory import require_memory
from rostra.catalog.backup.restore_report import INIT_FROM_ADVICE, TrustReport, link_warnings
from rostra.catalog.backup.revival import by_id, named_records, require_auth_methods
from rostra.catalog.core.restore import MAX_ANCESTORS
from rostra.catalog.core.restore_trust import BackupOrigin, origin_of
from rostra.catalog.core.restore_virtual import batch_starts
from rostra.catalog.core.state import CatalogState
from rostra.catalog.metrics import STATE_MACHINE
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.store.access_tables import member_name
from rostra.common.backup.archive import Meta
from rostra.common.backup.frames import LENGTH
from rostra.common.backup.reader import SnapshotReader
from rostra.common.backup.records import Restored, RestoreProgress, advised_first_index, finding, identify
from rostra.common.files.disk_threads import on_disk
from rostra.common.loop.time_slices import TimeSlice, in_slices
from rostra.common.model.access import AccessRecord, Policy, Token
from rostra.common.model.admission import ClusterSecrets
from rostra.common.model.catalog import RestorePart, RestoreTerms, Revived
from rostra.common.model.first_index import FALLBACK_JUMP
from rostra.common.model.topics import ACCESS_TOPIC
from rostra.common.rpc.hold_time import HOLD_S
from rostra.errors import BadRequest, Conflict, Unavailable, UnknownOutcome

log = logging.getLogger("rostra.catalog")

MAX_FILE_BYTES: Final = 1 << 30
"""Maximum size of a backup file. A catalog of a million instances takes a tenth of it."""
RESTORE_ID_BYTES: Final = 16
MAX_CLUSTER_ID: Final = 64
CHUNK_BYTES: Final = 64 * 1024
SPOOL_STEP_BYTES: Final = 512 * 1024
"""Bytes that a thread writes to the temporary file, or reads from it, in one call."""
MAX_RESERVE_BYTES: Final = 1 << 30
"""The temporary file leaves as much disk space free as it takes itself, up to this amount. The Raft log may be on the same disk, and needs
room for the same parts."""
PROGRESS_EVERY_S: Final = 0.2
MAX_REPORTED: Final = 1000
"""Maximum number of findings, and of tokens, in the response to a restore."""


class AdmissionContext(NamedTuple):
    """What a restore needs to know about a secure cluster.

    ``terms`` does not yet have the fields that come from the file. ``wait_for_secrets`` returns when the log contains the cluster secrets,
    or after a timeout.
    """

    terms: RestoreTerms
    cluster_secrets: ClusterSecrets
    wait_for_secrets: Callable[[], Awaitable[None]]


def admission_context(parts: CatalogParts, caller: str = "", *, revives_tokens: bool = False) -> AdmissionContext | None:
    """Returns the context for a restore, or None unless this is a secure cluster. ``caller`` is an accessor ID."""

    async def wait_for_secrets() -> None:
        """Waits for the cluster secrets. The leader of a new cluster stores them within a second."""
        with suppress(TimeoutError):
            async with asyncio.timeout(HOLD_S):
                while parts.driver.state.store.access.cluster_secrets is None:
                    await parts.driver.publications.changed((ACCESS_TOPIC,))

    terms, cluster_secrets = RestoreTerms(parts.driver.cluster_id, caller=caller, revives_tokens=revives_tokens), parts.cluster_secrets()
    return None if cluster_secrets is None else AdmissionContext(terms, cluster_secrets, wait_for_secrets)


async def restore(
    chunks: AsyncIterator[bytes],
    state: Callable[[], CatalogState],
    propose: Callable[[RestorePart], Awaitable[int]],
    admission: AdmissionContext | None = None,
    *,
    own_cluster: str = "",
    names: Revived | None = None,
    jump: IndexJump = IndexJump.NEVER,
) -> AsyncGenerator[RestoreProgress | Restored]:
    """Restores a whole file. Yields progress once the file has been validated, and finally the result.

    ``propose`` returns the log index at which a part was applied. ``names`` lists the deleted ACL records that the caller wants restored.
    ``own_cluster`` is this cluster's ID, and is empty for ``-init-from``. ``jump`` says when this cluster's index is first raised above the
    indexes that the file's cluster may have issued, so that clients never see one decrease. Raises ``BadRequest``, or any error of a write.
    """
    reader = SnapshotReader()
    maker = PartMaker(reader, secrets.token_bytes(RESTORE_ID_BYTES))
    async with await on_disk(_Spool) as spool:
        await _read(chunks, reader, maker, spool)
        await asyncio.to_thread(require_memory, reader.summary)
        revived = named_records(names, maker.access) if names else []
        terms, origin = None, None
        if admission is not None:
            terms = replace(_terms(admission, reader.meta), revived=by_id(revived))
            origin = origin_of(terms, state().store.access.cluster_secrets or admission.cluster_secrets)
            if origin is BackupOrigin.THIS and terms.revived and not terms.revives_tokens:
                require_auth_methods(revived, terms.revived, state().store.access)
        management = ManagementRecords(maker.access, has_bootstrap=maker.has_bootstrap, now_ns=time.time_ns())
        ancestors = _new_ancestors(reader.meta, maker.access, origin, known=(own_cluster, *state().ancestors))
        source = reader.meta.id[:80]
        log.info("restoring a backup", extra={"snapshot": source, "temporary_bytes": spool.size, "folder": tempfile.gettempdir()})
        # A backup of this same cluster can be ahead of it if the storage was rolled back.
        is_other_log = reader.meta.cluster != own_cluster or reader.meta.index > state().applied_index
        is_recovery = _is_recovery(reader.meta, origin, own_cluster, state())
        jump_warnings: list[str] = []
        if is_other_log:
            jump_warnings = await raise_index_above(
                reader.meta.saved, state().applied_index, partial(_propose_jump, propose), jump, time.time()
            )
        first, started, reported_at = maker.first_part(state().applied_index), time.perf_counter(), 0.0
        number, done = 0, 0
        async for frames in spool.parts():
            if time.perf_counter() >= reported_at + PROGRESS_EVERY_S:
                yield RestoreProgress(done, spool.size)
                reported_at = time.perf_counter()
            done += LENGTH.size + len(frames)
            before = state().store.access
            part = replace(first, number=number, frames=frames)
            # The file's last part completes the restore, unless terms or current records must follow in further parts.
            is_last = done == spool.size and not (terms or state().store.virtual.instances or maker.virtual or management.missing(before))
            index = await (_finish(propose, part, state(), ancestors, reader.meta) if is_last else _propose(propose, part))
            number += 1
    if not is_last:
        if admission is not None:
            await admission.wait_for_secrets()
        for frames in maker.extra_parts(maker.virtual.corrections(state().store, state().date_ns, is_recovery=is_recovery)):
            await _propose(propose, replace(first, number=number, frames=compress_frames(frames)))
            number += 1
        part = await _copy_virtual(propose, replace(first, number=number, frames=compress_frames(b"")), state)
        if terms is None:
            for frames in maker.extra_parts(iter(management.missing(state().store.access))):
                kept = RestorePart(part.restore_id, part.number, compress_frames(frames), last=False, has_coordinates=True)
                await _propose(propose, kept)
                part = replace(part, number=part.number + 1)
        before = state().store.access
        index = await _finish(propose, replace(part, terms=terms), state(), ancestors, reader.meta)
    took_s = time.perf_counter() - started
    STATE_MACHINE.observe("raft.restoreUserSnapshot", took_s)
    log.info("backup restored", extra={"snapshot": source, "index": index, "seconds": round(took_s, 3)})
    trust = None
    if admission is not None and terms is not None:
        trust = TrustReport(terms, before.cluster_secrets or admission.cluster_secrets)
        await trust.compare(maker.access, before, state().store.access)
    restored = await _report(index, reader, maker, first, state(), trust)
    restored = replace(restored, warnings=(*restored.warnings, *jump_warnings, *link_warnings(maker.links, before, state().store.access)))
    restored = replace(restored, warnings=(*restored.warnings, *maker.virtual.warnings(state().store), *management.warnings()))
    yield replace(restored, revived=tuple(" ".join(identify(each)) for each in revived))


def _is_recovery(meta: Meta, origin: BackupOrigin | None, own_cluster: str, state: CatalogState) -> bool:
    """Whether the restore recovers lost data, so that the file knows more about the running applications than this cluster does.

    Only a secure cluster can distinguish a lost cluster from an unrelated one. ``own_cluster`` is empty for ``-init-from``.
    """
    if not own_cluster:
        return True
    if meta.cluster == own_cluster:
        return meta.index > state.applied_index
    return meta.cluster not in state.ancestors if origin is None else origin is BackupOrigin.LOST


async def _copy_virtual(
    propose: Callable[[RestorePart], Awaitable[int]], part: RestorePart, state: Callable[[], CatalogState]
) -> RestorePart:
    """Proposes the parts that carry the current instances of virtual nodes (nodes without an agent) over into the restored state.

    ``part`` is the next part to propose and has no records. Returns the part that comes after the copies.
    """
    if state().store.virtual.instances:
        part = replace(part, keeps_virtual=True)
        for node, service_id in batch_starts(lambda: state().store):
            await _propose(propose, replace(part, copy_after_node=node, copy_after_id=service_id))
            part = replace(part, number=part.number + 1)
    return part


async def _propose_jump(propose: Callable[[RestorePart], Awaitable[int]], index: int) -> int:
    """Raises the cluster's index to at least ``index``. Proposes an empty first part for that, which the real first part replaces."""
    return await _propose(
        propose, RestorePart(secrets.token_bytes(RESTORE_ID_BYTES), 0, compress_frames(b""), last=False, lowest_index=index)
    )


async def _finish(
    propose: Callable[[RestorePart], Awaitable[int]],
    part: RestorePart,
    state: CatalogState,
    ancestors: tuple[str, ...],
    meta: Meta,
) -> int:
    """Proposes the last part, which completes the restore.

    All later lock indexes are at least the index of the restore, so no fencing token repeats, even for a key that the file lacks. The
    exception is a migration from Consul: it loses no lock holder, so its lock indexes simply continue.
    """
    raises_lock_indexes = not meta.is_from_consul or state.store.keys.was_locked
    return await _propose(propose, replace(part, last=True, ancestors=ancestors, raises_lock_indexes=raises_lock_indexes))


def _new_ancestors(meta: Meta, saved: Sequence[AccessRecord], origin: BackupOrigin | None, *, known: Sequence[str]) -> tuple[str, ...]:
    """Returns the clusters that become ancestors of this one through the restore.

    If the file has admitted members that this cluster does not restore, it gains no ancestors. A cluster's backups supersede those of its
    ancestors, and here they would supersede the only backups from which those members can be restored.
    """
    if origin is BackupOrigin.LOST and isinstance(meta.cluster_secrets, ClusterSecrets):
        known = (*known, *meta.cluster_secrets.ancestors, meta.cluster)  # these are recorded in the secrets
    elif origin is BackupOrigin.THIS or any(isinstance(each, Token) and member_name(each) for each in saved):
        return ()
    return tuple(each for each in meta.lineage[-MAX_ANCESTORS:] if each not in known and len(each) <= MAX_CLUSTER_ID)


def _terms(admission: AdmissionContext, meta: Meta) -> RestoreTerms:
    terms, saved = replace(admission.terms, cluster=meta.cluster), meta.cluster_secrets
    return replace(terms, ancestors=saved.ancestors, authority=saved.authority) if isinstance(saved, ClusterSecrets) else terms


async def _read(chunks: AsyncIterator[bytes], reader: SnapshotReader, maker: PartMaker, spool: _Spool) -> None:
    size, time_slice = 0, TimeSlice()
    async for chunk in chunks:
        size += len(chunk)
        if size > MAX_FILE_BYTES:
            raise BadRequest(f"the snapshot exceeds the limit of {MAX_FILE_BYTES} bytes", field="body")
        for start in range(0, len(chunk), CHUNK_BYTES):
            for record in reader.feed(chunk[start : start + CHUNK_BYTES]):
                if type(record) is Policy:
                    await asyncio.to_thread(reader.check_rules, record)
                for frames in maker.add(record) if record is not None else ():
                    await spool.add(frames)
                if time_slice.is_over():
                    await time_slice.next()
    reader.finish()
    for frames in maker.remaining_parts():
        await spool.add(frames)
    await spool.flush()


async def _propose(propose: Callable[[RestorePart], Awaitable[int]], part: RestorePart) -> int:
    try:
        return await propose(part)
    except Conflict as error:
        raise Conflict(f"nothing was restored: {error}") from None
    except UnknownOutcome:
        if part.last:
            raise
        raise Unavailable("nothing was restored: the leader was lost during the restore") from None


async def _report(
    index: int, reader: SnapshotReader, maker: PartMaker, part: RestorePart, state: CatalogState, trust: TrustReport | None
) -> Restored:
    """Logs every record that was skipped or changed, and returns the restore's result, which lists the first ``MAX_REPORTED`` of them."""
    ended = (
        "it was invalidated and lost its locks, because one of its checks is critical. "
        "Is an agent with the node ID from the backup running on {}?"
    )
    findings = [
        finding(session, ended.format(session.node))
        async for session in in_slices(maker.sessions)
        if session.id not in state.store.sessions
    ]
    findings += reader.findings
    warnings, tokens = [], []
    if trust is not None:
        findings += trust.findings
        warnings, tokens = trust.warnings, trust.tokens
    elif isinstance(reader.meta.cluster_secrets, ClusterSecrets):
        warnings.append(f"The backup is from a cluster with a different CA. {INIT_FROM_ADVICE}")
    if reader.is_from_consul and not part.keeps_indexes:
        warnings.append(
            f"The records have new indexes, because the index of the file ({reader.meta.index}) is above that of this cluster. Watches "
            "and check-and-set requests with Consul's indexes may miss changes. "
            "To keep them, restore into a new cluster with raft_first_index = "
            f"{advised_first_index(reader.meta.index)}"
        )
        log.warning("restored with new indexes", extra={"file_index": reader.meta.index, "index": index})
    elif not reader.is_from_consul and reader.meta.index > max(index, FALLBACK_JUMP):
        warnings.append(
            f"Indexes and fencing tokens decrease, because the index of the file ({reader.meta.index}) is above that of this cluster. To "
            f"prevent that, restore into a new cluster with raft_first_index = "
            f"{advised_first_index(reader.meta.index)}"
        )
    async for each in in_slices(findings):
        event = "record changed by a restore" if each.is_kept else "record skipped by a restore"
        fields = {"kind": each.kind, "record": each.name, "problem": each.problem}
        log.log(logging.INFO if each.is_internal else logging.WARNING, event, extra=fields)
    if reader.unlisted:
        log.warning("further records skipped or changed by a restore", extra={"count": reader.unlisted})
    unlisted = reader.unlisted + len(findings[MAX_REPORTED:])
    return Restored(
        index, tuple(findings[:MAX_REPORTED]), unlisted, tuple(warnings), tuple(tokens[:MAX_REPORTED]), len(tokens[MAX_REPORTED:])
    )


class _Spool:
    """The temporary file of length-prefixed, compressed restore parts. A thread compresses and writes while the caller continues."""

    def __init__(self) -> None:
        self.size = 0
        self._unwritten: list[bytes] = []
        self._writing: asyncio.Future[None] | None = None
        with _disk_errors_as_unavailable():
            self._file: IO[bytes] = tempfile.TemporaryFile(prefix="rostra-restore-")  # noqa: SIM115 (closed on exit)
        self._close = weakref.finalize(self, self._file.close)  # the caller may be cancelled while a thread opens the file

    async def __aenter__(self) -> _Spool:
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._writing is not None:
            self._writing.cancel()  # its outcome no longer matters
        with suppress(OSError):  # unwritten data no longer matters
            await asyncio.shield(on_disk(self._close))

    async def add(self, frames: bytes) -> None:
        """Adds a part. A write error is raised by a later call, or by ``flush``."""
        self._unwritten.append(frames)
        if sum(map(len, self._unwritten)) >= SPOOL_STEP_BYTES:
            await self._start_write()

    async def flush(self) -> None:
        """Waits until all parts are written."""
        await self._start_write()
        await self._wait_for_write()

    async def parts(self) -> AsyncIterator[bytes]:
        offset = 0
        while parts := await on_disk(self._read_from, offset):
            for part in parts:
                offset += LENGTH.size + len(part)
                yield part

    async def _start_write(self) -> None:
        await self._wait_for_write()
        self._writing = on_disk(self._write_all, self._unwritten)
        self._unwritten = []

    async def _wait_for_write(self) -> None:
        if self._writing is not None:
            await self._writing

    def _read_from(self, offset: int) -> list[bytes]:
        parts = []
        with _disk_errors_as_unavailable():
            self._file.seek(offset)
            while self._file.tell() < offset + SPOOL_STEP_BYTES and (head := self._file.read(LENGTH.size)):
                parts.append(self._file.read(*LENGTH.unpack(head)))
        return parts

    def _write_all(self, parts: Sequence[bytes]) -> None:
        for frames in parts:
            self._write(frames)

    def _write(self, frames: bytes) -> None:
        data = compress_frames(frames)
        self.size += LENGTH.size + len(data)
        with _disk_errors_as_unavailable():
            disk = os.fstatvfs(self._file.fileno())
            if disk.f_blocks and (free := disk.f_bavail * disk.f_frsize) < len(data) + min(self.size, MAX_RESERVE_BYTES):
                raise OSError(
                    f"the temporary file has reached {self.size} bytes, and the remaining {free} free bytes are reserved for the Raft log"
                )
            self._file.write(LENGTH.pack(len(data)) + data)


@contextmanager
def _disk_errors_as_unavailable() -> Generator[None]:
    try:
        yield
    except OSError as error:
        log.error("failed to write the temporary file for a restore", extra={"error": str(error)})
        raise Unavailable(f"cannot store the snapshot in a temporary file during the restore: {error}. Set TMPDIR for the server") from None
