"""Creates backup files, and restores them."""

import zlib

from msgspec.structs import replace

from rostra.catalog.backup.backup import Backup, PartMaker, compress_frames
from rostra.catalog.core.state import CatalogState
from rostra.common.backup.frames import FrameReader, decode_frame, encode_frame, from_batch, to_frame
from rostra.common.backup.reader import SnapshotReader
from rostra.common.model.catalog import RestorePart

from ..helpers import Book


def file_of(state: CatalogState, *, in_consuls_format: bool = False) -> bytes:
    return b"".join(Backup(state, "cluster", "dc1", in_consuls_format=in_consuls_format).file())


def parts_of(data: bytes, restore_id: bytes = b"r" * 16, applied_index: int = 0) -> list[RestorePart]:
    reader = SnapshotReader()
    maker = PartMaker(reader, restore_id)
    records = reader.read(data[start : start + 500] for start in range(0, len(data), 500))
    parts = [*(frames for record in records for frames in maker.add(record)), *maker.remaining_parts()]
    first = maker.first_part(applied_index)
    return [
        replace(first, number=number, frames=compress_frames(frames), last=number == len(parts) - 1) for number, frames in enumerate(parts)
    ]


def restore(book: Book, data: bytes) -> None:
    for part in parts_of(data, applied_index=book.state.applied_index):
        book.ok(part)


def without_batches(part: RestorePart) -> RestorePart:
    """Returns the part as old logs store it, with one frame for each key."""
    reader = FrameReader()
    reader.feed(zlib.decompress(part.frames))
    frames = []
    for frame in map(decode_frame, reader.take(2**20)):
        frames += map(to_frame, from_batch(frame.key_batch)) if frame.HasField("key_batch") else [frame]
    return replace(part, frames=compress_frames(b"".join(map(encode_frame, frames))), has_key_batches=False)
