"""Reads keys, lists of keys and read-only transactions from the state.

Each result reflects a single moment, even if it is sent in parts while the state changes.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, groupby, islice
from operator import attrgetter
from typing import Final, cast

from rostra.catalog.core.state import CatalogState
from rostra.catalog.core.transactions import Record, run
from rostra.catalog.store.key_names import cut_names
from rostra.catalog.store.moment import Moment
from rostra.catalog.store.sorted_records import end_of_prefix
from rostra.common.model.key_responses import FoundKey, KeyPrefix
from rostra.common.model.keys import KeyOperation, KeyValue, KeyVerb, OperationError, Transaction, TransactionResult

PART_KEYS: Final = 256
PART_BYTES: Final = 256 * 1024
"""A part of a list is complete when it reaches either limit. Its last value may exceed the size limit."""


class KeyList:
    """The keys with a prefix at one moment.

    ``index`` is the log index of the last change to any key with the prefix, including deletions, and is at least 1.
    """

    def __init__(self, index: int, records: Iterator[Sequence[KeyValue]]) -> None:
        self.index = index
        self._records = records

    def parts(self) -> Iterator[Sequence[KeyValue]]:
        """Yields the records in order, in parts that each take about a millisecond to find and encode. Call it only once.

        A part can be empty if many keys are hidden.
        """
        return self._records


def get_key(state: CatalogState, key: bytes) -> FoundKey:
    """Returns the key's record, if it exists, and the index of its last change."""
    table = state.store.keys
    record = table.get(key)
    return FoundKey(record, max(1, table.deletions.of(key)) if record is None else record.modify_index)


def get_keys(state: CatalogState, keys: Iterable[bytes]) -> Iterator[FoundKey]:
    """Finds the keys one by one, in the order of ``keys``."""
    return (get_key(state, key) for key in keys)


def prefix_index(state: CatalogState, prefix: bytes) -> int:
    """Returns the log index of the last change to any key with the prefix, including deletions. It is at least 1."""
    return max(1, state.store.keys.index_below(prefix))


def list_keys(
    state: CatalogState,
    prefix: bytes,
    *,
    names_only: bool = False,
    separator: bytes = b"",
    after: bytes = b"",
    limit: int = 0,
    sees: Callable[[bytes], bool] | None = None,
) -> KeyList:
    """Returns the keys with the prefix that sort after ``after``: at most ``limit``, or all if ``limit`` is 0.

    ``names_only`` omits everything but the names. With it, ``separator`` truncates each name after the separator's first occurrence behind
    the prefix, and duplicates are merged. Keys for which ``sees`` returns False are skipped.
    """
    table = state.store.keys.below(prefix)
    if names_only and separator:
        found: Iterable[KeyValue | None] = cut_names(table, prefix, separator, after, sees)
    else:
        start = max(prefix, after + b"\0") if after else prefix
        records: Iterable[KeyValue] = chain.from_iterable(table.parts(start, end_of_prefix(prefix)))
        if names_only:
            records = map(KeyValue, map(attrgetter("key"), records))
        if sees is None:
            return KeyList(prefix_index(state, prefix), _unfiltered_parts(islice(records, limit or None)))
        found = (record if sees(record.key) else None for record in records)
    return KeyList(prefix_index(state, prefix), _parts(found, limit))


def list_few_keys(state: CatalogState, wanted: KeyPrefix, limit: int) -> FoundKey | None:
    """Like ``list_keys``, but in one piece, for a caller that may see all keys with the prefix. Returns None if there are more than
    ``limit``."""
    prefix, keys = wanted.prefix, state.store.keys
    if wanted.names_only and wanted.separator:
        names = list(islice(filter(None, cut_names(keys.below(prefix), prefix, wanted.separator, b"", None)), limit + 1))
        return FoundKey(None, prefix_index(state, prefix), names) if len(names) <= limit else None
    records = keys.first_below(prefix, limit + 1)
    if len(records) > limit:
        return None
    index = max(1, keys.deletions.below(prefix), *map(attrgetter("modify_index"), records))
    return FoundKey(None, index, [KeyValue(record.key) for record in records] if wanted.names_only else records)


def is_read_only(transaction: Transaction) -> bool:
    """Whether the transaction changes nothing, so that it need not be in the log."""
    return not any(operation.verb.writes for operation in transaction.operations)


def read_transaction(state: CatalogState, transaction: Transaction) -> TransactionResult:
    """Returns the result of a read-only transaction."""
    assert is_read_only(transaction), "a transaction that writes must be in the log"
    return run(state.store, Moment(state.applied_index, state.time_ns), transaction)


def read_transaction_in_parts(state: CatalogState, transaction: Transaction) -> Iterator[TransactionResult]:
    """Like ``read_transaction``, but in parts and without a size limit. The parts reflect the time of the call.

    If the transaction fails, there is a single part with the errors.
    """
    found: list[Iterable[Record]] = []
    errors: list[OperationError] = []
    for number, operation in enumerate(transaction.operations):
        if isinstance(operation, KeyOperation) and operation.verb is KeyVerb.GET_TREE:
            found.append(chain.from_iterable(list_keys(state, operation.key).parts()))
        else:
            result = read_transaction(state, Transaction((operation,)))
            found.append(result.results)
            errors += (OperationError(number, error.message) for error in result.errors)
    return iter((TransactionResult(errors=tuple(errors)),)) if errors else _results(chain.from_iterable(found))


def _results(records: Iterable[Record]) -> Iterator[TransactionResult]:
    """Groups the records into parts. Each node, service or check gets its own part, because its size is unknown."""
    for are_keys, group in groupby(records, lambda record: isinstance(record, KeyValue)):
        if are_keys:
            yield from (TransactionResult(tuple(part)) for part in _parts(cast("Iterator[KeyValue]", group), 0))
        else:
            yield from (TransactionResult((record,)) for record in group)


def _unfiltered_parts(records: Iterator[KeyValue]) -> Iterator[Sequence[KeyValue]]:
    """A faster ``_parts`` for when no key is hidden. It avoids a step per key, unless the keys are large."""
    while part := list(islice(records, PART_KEYS)):
        if sum([len(each.key) + len(each.value) for each in part]) < PART_BYTES:
            yield part
        else:
            yield from _parts(part, 0)


def _parts(records: Iterable[KeyValue | None], limit: int) -> Iterator[Sequence[KeyValue]]:
    """Groups records into parts. A ``None`` is a hidden key: it counts toward a part's work limit, but is not included."""
    part: list[KeyValue] = []
    size = scanned = found = 0
    for record in records:
        scanned += 1
        if record is not None:
            part.append(record)
            size += len(record.key) + len(record.value)
            found += 1
            if found == limit:
                break
        if size >= PART_BYTES or scanned >= PART_KEYS:
            yield part
            part, size, scanned = [], 0, 0
    if part:
        yield part
