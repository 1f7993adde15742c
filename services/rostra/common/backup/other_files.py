"""Distinguishes the files of other programs from corrupt backups, so that the search for the newest backup can skip the former. An
ambiguous file counts as a backup. No I/O."""

import re
import tarfile
import zlib
from collections.abc import Iterable, Iterator
from typing import Final

from rostra.common.backup import archive

MAX_VERIFIED_BYTES: Final = 64 << 20
"""The maximum number of bytes that are decompressed to reach the checksum of a gzip file."""

_LOG_OR_MARKER: Final = re.compile(
    r"(^|[._-])(log|err|errors?|out|stderr|stdout|txt|md|json|lock|lck|pid|ok|done|success|flag|stamp|status|md5|sha256)([.-]\d+)*(\.gz)?$",
    re.IGNORECASE,
)
_CONTROL_CHARACTER: Final = re.compile(rb"[\x00-\x08\x0e-\x1a\x1c-\x1f]")


def may_be_backup(head: bytes) -> bool:
    """Whether the file starts like gzip or age, or is too short to determine that. A start of zeros counts too, because a crash can leave
    one."""
    text = archive.without_spacing(head[: archive.HEAD_BYTES])
    starts = ((archive.GZIP_MAGIC, head), (archive.SEALED_MAGIC, head), (archive.ARMOR_BEGIN, text))
    return any(magic.startswith(start[: len(magic)]) for magic, start in starts)


def is_log_or_marker(name: str) -> bool:
    """Whether the name is typical of a log, lock or marker file. This is used only if the content is inconclusive."""
    return _LOG_OR_MARKER.search(name) is not None


def is_other_archive(name: str, parts: Iterable[bytes]) -> bool:
    """Whether a gzip file contains something other than a backup.

    A corrupt backup can decompress to arbitrary bytes. So the evidence must be a valid tar header, text, or a correct gzip checksum.
    """
    content, start = _decompressed(parts), b""
    try:
        while len(start) < tarfile.BLOCKSIZE and (piece := next(content, None)) is not None:
            start += piece
        if may_be_backup(start) or start.startswith(archive.META.encode()):
            return not start.strip() and is_log_or_marker(name)
        if (member := _first_member(start)) is not None:
            return member.rpartition("/")[2] not in (archive.META, archive.CONSUL_STATE, archive.SUMS)
        if not _CONTROL_CHARACTER.search(start):
            return True
        size = len(start)
        for piece in content:
            size += len(piece)
            if size > MAX_VERIFIED_BYTES:
                return False
    except zlib.error, EOFError:
        return False
    return True


def _first_member(start: bytes) -> str | None:
    """Returns the name in the first tar header, or None if there is no valid header."""
    try:
        return tarfile.TarInfo.frombuf(start[: tarfile.BLOCKSIZE], "utf-8", "replace").name
    except tarfile.TarError:
        return None


def _decompressed(parts: Iterable[bytes]) -> Iterator[bytes]:
    """Yields the content in bounded pieces. Raises ``zlib.error`` for a corrupt file, and ``EOFError`` for a truncated one."""
    inflater = zlib.decompressobj(16 + zlib.MAX_WBITS)
    for part in parts:
        rest = part
        while rest:
            yield inflater.decompress(rest, archive.INFLATE_STEP_BYTES)
            if inflater.eof:
                return
            rest = inflater.unconsumed_tail
    raise EOFError
