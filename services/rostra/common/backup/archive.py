"""Writes and reads the backup file: a gzip-compressed tar archive (RFC 1952, POSIX ustar) with metadata, the state and checksums.

- Consul's format has ``meta.json``, the state in ``state.bin``, and ``SHA256SUMS`` with the digests of both, in any order.
- rostra's own format has, in this order: ``meta.json``, the state in ``state/000000``, ``state/000001``, … of at most 1 MiB each,
  ``summary.json`` (``Summary``), and ``SHA256SUMS``.

This module does no I/O: it converts bytes to bytes in small steps. Every problem with a file raises ``BadSnapshot`` with the reason.
"""

import hashlib
import re
import tarfile
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from datetime import datetime
from typing import Any, Final

import msgspec

from rostra.common.model.admission import ClusterSecrets
from rostra.common.model.first_index import BackupPoint
from rostra.errors import BadRequest

FORMAT: Final = "rostra-snapshot"
VERSION: Final = 1
CONSUL: Final = "Consul"
"""The placeholder for the cluster ID in a file that Consul wrote, which has none."""
META: Final = "meta.json"
STATE: Final = "state/"
CONSUL_STATE: Final = "state.bin"
SUMMARY: Final = "summary.json"
SUMS: Final = "SHA256SUMS"
MEMBER_BYTES: Final = 1 << 20
"""Maximum size of one tar member of the state."""
MAX_STATE_BYTES: Final = (8 << 30) - 1
"""Maximum size of the state, which is also the largest member that ustar can describe."""
MAX_MEMBERS: Final = MAX_STATE_BYTES // MEMBER_BYTES + 4
DEFLATE_STEP_BYTES: Final = 32 * 1024
"""Maximum number of bytes that one step of the writer compresses."""
INFLATE_STEP_BYTES: Final = 64 * 1024
"""Maximum number of bytes that one step of the reader decompresses, regardless of how far the file expands."""
SMALL_BYTES: Final = 4 << 20
"""Maximum size of the other members, and of the padding at the end."""

GZIP_MAGIC: Final = b"\x1f\x8b"
SEALED_MAGIC: Final = b"age-encryption.org/"
ARMOR_BEGIN: Final = b"-----BEGINAGEENCRYPTEDFILE-----"
"""The first line of an encrypted ("sealed") file in ASCII armor (``age -a``), after ``without_spacing``."""
HEAD_BYTES: Final = 128
"""The number of bytes at the start of a file that identify its format."""

_BLOCK: Final = tarfile.BLOCKSIZE
_GZIP: Final = 16 + zlib.MAX_WBITS
_LEVEL: Final = 6


class BadSnapshot(BadRequest):
    """The file is not a backup, is from another program, or is corrupt."""

    def __init__(self, message: str) -> None:
        super().__init__(message, field="body")


class Meta(msgspec.Struct, rename="pascal", kw_only=True, frozen=True):
    """The content of ``meta.json``: where and when the backup was made.

    ``id`` identifies the snapshot, and ``cluster`` the cluster. ``time`` is the time of the last write, in RFC 3339. ``saved_at`` is the
    time of the save, in seconds since 1970; it is unset if the state may have been stale. A file that Consul wrote has no ``cluster``,
    ``datacenter``, ``time`` or ``software``.

    Only a cluster that was started with ``-init`` has ``cluster_secrets``, which are the CA and the gossip keys. ``ancestors`` are
    the clusters from which this one descends through restores; in old files, only ``cluster_secrets`` lists them.
    ``never_locked`` is set if the cluster is known never to have granted a lock.
    """

    format: str = FORMAT
    version: int = VERSION
    id: str = msgspec.field(name="ID")
    cluster: str
    datacenter: str
    index: int
    term: int
    time: str
    software: str
    cluster_secrets: ClusterSecrets | msgspec.UnsetType = msgspec.field(default=msgspec.UNSET, name="Heritage")
    ancestors: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    saved_at: int | msgspec.UnsetType = msgspec.UNSET
    never_locked: bool | msgspec.UnsetType = msgspec.UNSET

    @property
    def is_from_consul(self) -> bool:
        return not self.software

    @property
    def saved(self) -> BackupPoint:
        """The index, and the latest time at which it is known to have been current. The fallback is the snapshot ID, which ends with
        milliseconds in both formats.

        An old file counts as having locks, because it has no trace of deleted keys. A file from Consul does not, because a migration loses
        no lock holder.
        """
        has_locks = self.never_locked is not True and not self.is_from_consul
        if self.saved_at is not msgspec.UNSET and 0 < self.saved_at < 10**12:
            return BackupPoint(self.index, self.saved_at, has_locks)
        found = re.fullmatch(r"[0-9]+-[0-9]+-([0-9]{1,15})", self.id)
        return BackupPoint(self.index, int(found[1]) // 1000 if found else 0, has_locks)

    @property
    def lineage(self) -> tuple[str, ...]:
        """The IDs of the clusters from which this one descends through restores, followed by its own."""
        in_secrets = self.cluster_secrets.ancestors if isinstance(self.cluster_secrets, ClusterSecrets) else ()
        named = () if self.ancestors is msgspec.UNSET else self.ancestors
        return (*dict.fromkeys((*in_secrets, *named)), self.cluster or CONSUL)


class _ConsulMeta(msgspec.Struct, rename="pascal", kw_only=True, frozen=True):
    """``meta.json`` in Consul's format. ``size`` is the size of the state. Consul ignores the fields after it."""

    version: int = VERSION
    id: str = msgspec.field(name="ID")
    index: int
    term: int
    size: int
    cluster: str = ""
    datacenter: str = ""
    time: str = ""
    software: str = ""
    cluster_secrets: ClusterSecrets | msgspec.UnsetType = msgspec.field(default=msgspec.UNSET, name="Heritage")
    ancestors: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    saved_at: int | msgspec.UnsetType = msgspec.UNSET
    never_locked: bool | msgspec.UnsetType = msgspec.UNSET


_SHARED_FIELDS: Final = tuple(name for name in _ConsulMeta.__struct_fields__ if name not in ("version", "size"))


class RecordStats(msgspec.Struct, rename="pascal", frozen=True):
    """The number of records of one type, and their total size in bytes."""

    count: int = 0
    size: int = 0


class Summary(msgspec.Struct, rename="pascal", kw_only=True, frozen=True):
    """The size of the state in bytes before compression, and its records by type."""

    size: int
    records: Mapping[str, RecordStats]


class ArchiveWriter:
    """Writes one backup, in either format. The methods yield the bytes of the file in short steps; a step may yield none."""

    def __init__(self, meta: Meta) -> None:
        self._meta = meta
        self._time = int(datetime.fromisoformat(meta.time).timestamp()) if meta.time else 0
        self._compressor = zlib.compressobj(_LEVEL, zlib.DEFLATED, _GZIP)
        self._sums: dict[str, str] = {}

    def rostra_file(self, state: Iterable[bytes], summary: Callable[[int], Summary]) -> Iterator[bytes]:
        """Yields the file in rostra's format. ``summary`` is called after the last piece of the state, with its size."""
        yield from self._small_member(META, msgspec.json.encode(self._meta) + b"\n")
        buffered, size = bytearray(), 0
        for piece in state:
            buffered += piece
            size += len(piece)
            yield b""
            while len(buffered) >= MEMBER_BYTES:
                # The pieces are numbered from 0, and meta.json is the only other member so far.
                yield from self._small_member(f"{STATE}{len(self._sums) - 1:06}", bytes(buffered[:MEMBER_BYTES]))
                del buffered[:MEMBER_BYTES]
        if buffered:
            yield from self._small_member(f"{STATE}{len(self._sums) - 1:06}", bytes(buffered))
        yield from self._small_member(SUMMARY, msgspec.json.encode(summary(size)) + b"\n")
        yield from self._end()

    def consul_file(self, state: Iterable[bytes], size: int) -> Iterator[bytes]:
        """Yields the file in Consul's format, with a state of ``size`` bytes."""
        meta = _ConsulMeta(size=size, **{name: getattr(self._meta, name) for name in _SHARED_FIELDS})
        yield from self._small_member(META, msgspec.json.encode(meta) + b"\n")
        yield from self._member(CONSUL_STATE, state, size)
        yield from self._end()

    def _end(self) -> Iterator[bytes]:
        yield from self._small_member(SUMS, "".join(f"{digest}  {name}\n" for name, digest in self._sums.items()).encode())
        yield self._compressor.compress(bytes(2 * _BLOCK)) + self._compressor.flush()  # Consul refuses more than two empty blocks

    def _small_member(self, name: str, data: bytes) -> Iterator[bytes]:
        return self._member(name, [data], len(data))

    def _member(self, name: str, pieces: Iterable[bytes], size: int) -> Iterator[bytes]:
        head = tarfile.TarInfo(name)
        head.size, head.mode, head.mtime = size, 0o600, self._time
        yield self._compressor.compress(head.tobuf(tarfile.USTAR_FORMAT))
        digest, written = hashlib.sha256(), 0
        for piece in pieces:
            written += len(piece)
            for start in range(0, len(piece), DEFLATE_STEP_BYTES):
                part = piece[start : start + DEFLATE_STEP_BYTES]
                digest.update(part)
                yield self._compressor.compress(part)
        assert written == size, "the state has the size that was announced"
        self._sums[name] = digest.hexdigest()
        yield self._compressor.compress(bytes(-size % _BLOCK))


class _Member:
    """The tar member that is being read. ``left`` bytes of data and ``padding`` bytes remain."""

    def __init__(self, name: str, size: int) -> None:
        self.name = name
        self.left = size
        self.padding = -size % _BLOCK
        self.digest = hashlib.sha256()
        self.buffered = bytearray()

    @property
    def is_state(self) -> bool:
        return self.name.startswith(STATE) or self.name == CONSUL_STATE


class ArchiveReader:
    """Reads a backup as a stream. The state that ``feed`` yields is verified only once ``finish`` has returned.

    ``is_consul_format`` is known before the first part of the state is yielded.
    """

    def __init__(self) -> None:
        self.meta: Meta | None = None
        self.is_consul_format = False
        self._declared_size: int | None = None
        """The size of the state according to the file itself."""
        self._written_sums: bytes | None = None
        self._empty_bytes = 0
        self._inflater = zlib.decompressobj(_GZIP)
        self._buffer = bytearray()
        self._member: _Member | None = None
        self._sums: dict[str, str] = {}
        """The SHA-256 of each member that has been read completely, by name."""
        self._size = 0
        self._head = b""
        """The first bytes of the file, to explain why it cannot be decompressed."""

    def feed(self, data: bytes) -> Iterator[bytes]:
        """Yields the parts of the state in ``data``, in small pieces, which may be empty. The caller must iterate to the end."""
        self._head += data[: HEAD_BYTES - len(self._head)]
        while data:
            if self._inflater.eof:
                raise BadSnapshot("the snapshot has unexpected trailing data")
            try:
                self._buffer += self._inflater.decompress(data, INFLATE_STEP_BYTES)
            except zlib.error:
                if SEALED_MAGIC.startswith(self._head) or is_sealed(self._head):
                    raise BadSnapshot(
                        "the snapshot is encrypted, and servers cannot decrypt it: use rostra snapshot restore -key-file KEY FILE"
                    ) from None
                if self._head.startswith(GZIP_MAGIC):
                    raise BadSnapshot("the snapshot is corrupt: it cannot be decompressed") from None
                raise BadSnapshot("the file is no snapshot: it is not compressed by gzip") from None
            data = self._inflater.unconsumed_tail or self._inflater.unused_data
            yield from self._parse()
            if self.meta is not None and not (self._member and self._member.is_state):
                yield b""  # lets the caller pause between steps

    def finish(self) -> tuple[Meta, int]:
        """Verifies at the end of the file that it is complete and intact. Returns its metadata, and the size of the state."""
        if not self._inflater.eof or self._member is not None or self.meta is None or self._expected_members():
            raise BadSnapshot("the snapshot is truncated" if self._head else "the snapshot is empty")
        self._check_sums()
        if self._declared_size != self._size:
            raise BadSnapshot(f"the snapshot is corrupt: its state is {self._size} bytes, expected {self._declared_size}")
        return self.meta, self._size

    def _parse(self) -> Iterator[bytes]:
        while True:
            if self._member is None:
                if len(self._buffer) < _BLOCK:
                    return
                self._open(bytes(self._buffer[:_BLOCK]))
                del self._buffer[:_BLOCK]
                continue
            if self._member.left:
                if not self._buffer:
                    return
                piece = bytes(self._buffer[: self._member.left])
                del self._buffer[: len(piece)]
                yield from self._read_member_data(self._member, piece)
            elif len(self._buffer) < self._member.padding:
                return
            else:
                del self._buffer[: self._member.padding]
                self._close(self._member)
                self._member = None

    def _open(self, block: bytes) -> None:
        if not any(block):
            self._empty_bytes += _BLOCK
            if expected := self._expected_members():
                raise BadSnapshot(f"the snapshot is truncated: missing {' or '.join(expected)}")
            if self._empty_bytes > SMALL_BYTES:
                raise BadSnapshot("the snapshot has unexpected trailing data")
            return  # the two empty blocks at the end, and padding
        try:
            head = tarfile.TarInfo.frombuf(block, "utf-8", "strict")
        except tarfile.TarError, UnicodeError:
            raise BadSnapshot("the file is corrupt or not a snapshot: its decompressed content is not a tar archive") from None
        self._check_member_order(head.name)
        limit = MAX_STATE_BYTES if head.name == CONSUL_STATE else MEMBER_BYTES if head.name.startswith(STATE) else SMALL_BYTES
        if not head.isfile() or not 0 <= head.size <= limit:
            raise BadSnapshot(f"the snapshot is corrupt: {head.name} is not a file of at most {limit} bytes")
        self._member = _Member(head.name, head.size)

    def _check_member_order(self, name: str) -> None:
        if not self._sums and name in (CONSUL_STATE, SUMS):
            self.is_consul_format = True
        expected = self._expected_members()
        if name in expected:
            return
        if not self._sums:
            raise BadSnapshot(f"the file is not a snapshot: its first entry is {name}, expected {META}")
        problem = f"found {name} instead of {' or '.join(expected)}" if expected else f"unexpected trailing entry {name}"
        raise BadSnapshot(f"the snapshot is corrupt: {problem}")

    def _expected_members(self) -> list[str]:
        """Returns the names of the members that may come next, or an empty list at the end."""
        if self.is_consul_format:
            return [name for name in (META, CONSUL_STATE, SUMS) if name not in self._sums]
        if self.meta is None:
            return [META]
        if SUMMARY in self._sums:
            return [] if SUMS in self._sums else [SUMS]
        return [f"{STATE}{len(self._sums) - 1:06}", SUMMARY] if len(self._sums) < MAX_MEMBERS else [SUMMARY]

    def _read_member_data(self, member: _Member, piece: bytes) -> Iterator[bytes]:
        member.left -= len(piece)
        member.digest.update(piece)
        if member.is_state:
            self._size += len(piece)
            yield piece
        else:
            member.buffered += piece

    def _close(self, member: _Member) -> None:
        match member.name:
            case "meta.json":
                self._parse_meta(bytes(member.buffered))
            case "summary.json":
                self._declared_size = _decoded(bytes(member.buffered), Summary, SUMMARY).size
            case "SHA256SUMS":
                self._written_sums = bytes(member.buffered)
            case _:
                pass  # the records were passed on as they were read
        self._sums[member.name] = member.digest.hexdigest()

    def _parse_meta(self, data: bytes) -> None:
        """Parses ``meta.json``. Checks format and version first, so that a file of another program gives a clear error."""
        claims = _decoded(data, _FormatAndVersion, META)
        if claims.format and (claims.format != FORMAT or self.is_consul_format):
            raise BadSnapshot(f"the file is a snapshot from another application: its Format is {claims.format[:80]}")
        if claims.version != VERSION:
            raise BadSnapshot(
                f"unsupported snapshot format version {claims.version!s:.80}; this version of rostra supports version {VERSION}"
            )
        if claims.format:
            self.meta = _decoded(data, Meta, META)
        else:
            self.meta, self._declared_size = parse_consul_meta(data)
            self.is_consul_format = True

    def _check_sums(self) -> None:
        lines = (self._written_sums or b"").decode(errors="replace").split("\n", MAX_MEMBERS + 1)
        written = {name: digest for digest, _, name in (line.partition("  ") for line in lines if line)}
        members = [name for name in self._sums if name != SUMS]
        for name in members:
            if written.get(name) != self._sums[name]:
                raise BadSnapshot(f"the snapshot is corrupt: SHA-256 checksum mismatch for {name}")
        if len(written) != len(members):
            raise BadSnapshot(f"the snapshot is corrupt: {SUMS} lists unexpected files")


def is_sealed(head: bytes) -> bool:
    """Whether a file that starts with these ``HEAD_BYTES`` is encrypted with age."""
    return head.startswith(SEALED_MAGIC) or without_spacing(head[:HEAD_BYTES]).startswith(ARMOR_BEGIN)


def without_spacing(text: bytes) -> bytes:
    """Returns ASCII text without white space, and without the bytes that UTF-16 and byte-order marks add."""
    return text.translate(None, b" \t\r\n\0\xff\xfe\xef\xbb\xbf")


def read_meta(parts: Iterable[bytes]) -> Meta:
    """Reads an unencrypted file up to its metadata, which rostra and Consul both write first. The rest is not verified."""
    reader = ArchiveReader()
    for data in parts:
        for _ in reader.feed(data):
            if reader.meta is not None:
                return reader.meta
    return reader.finish()[0]


def parse_consul_meta(data: bytes) -> tuple[Meta, int]:
    """Decodes ``meta.json`` in Consul's format. Also returns the size of the state."""
    meta = _decoded(data, _ConsulMeta, META)
    return Meta(format="", **{name: getattr(meta, name) for name in _SHARED_FIELDS}), meta.size


class _FormatAndVersion(msgspec.Struct, rename="pascal", frozen=True):
    format: str = ""
    version: Any = 0


def _decoded[T: msgspec.Struct](data: bytes, kind: type[T], name: str) -> T:
    try:
        return msgspec.json.decode(data, type=kind)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise BadSnapshot(f"the snapshot is corrupt: {name}: {error}") from None
