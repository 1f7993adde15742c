"""Lists key names truncated at a separator, like the entries of one directory. This implements Consul's ``?keys&separator=``."""

from collections.abc import Callable, Iterator

from rostra.catalog.store.sorted_records import SortedRecords, end_of_prefix
from rostra.common.model.keys import KeyValue


def cut_names(
    table: SortedRecords[KeyValue], prefix: bytes, separator: bytes, after: bytes, sees: Callable[[bytes], bool] | None
) -> Iterator[KeyValue | None]:
    """Yields the names under ``prefix`` that sort after ``after``, each truncated at the separator.

    Yields None for each key that ``sees`` rejects. The other keys under a truncated name are skipped without being read.
    """
    last = end_of_prefix(prefix)
    start: bytes | None = prefix
    if after >= prefix:
        cut = cut_key(after, prefix, separator)
        start = after + b"\0" if cut is None else end_of_prefix(cut)
    while start is not None and (record := table.first(start, last)) is not None:
        if sees is not None and not sees(record.key):
            yield None
            start = record.key + b"\0"
            continue
        cut = cut_key(record.key, prefix, separator)
        yield KeyValue(record.key if cut is None else cut)
        start = record.key + b"\0" if cut is None else end_of_prefix(cut)


def cut_key(key: bytes, prefix: bytes, separator: bytes) -> bytes | None:
    """Returns the key up to and including the first separator after the prefix, or None if there is no separator."""
    position = key.find(separator, len(prefix))
    return None if position < 0 else key[: position + len(separator)]
