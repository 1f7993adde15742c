"""Creates backup files, and restores them."""

from msgspec.structs import replace

from rostra.catalog.backup.backup import Backup, PartMaker, compress_frames
from rostra.catalog.core.state import CatalogState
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
