"""Builds a page of the response to ListKeyVersions, the earlier versions of keys. Pure.

For prefixes with history enabled, ``store.history`` records each change to a key, with the record that it replaced. The versions are
reconstructed from these changes and the current keys.

A change's *number* is its log index plus ``prefix.base``; changes with numbers up to ``base`` came from a backup. A change's ``key`` joins
the key and that number, and so does a page's cursor. ``is_first`` marks a change whose predecessors have been dropped. A prefix's history
has no gaps from the index ``complete_from`` on.
"""

from collections.abc import Callable, Iterator, Sequence
from heapq import merge
from itertools import chain, groupby
from operator import itemgetter
from typing import Any, NamedTuple

from msgspec.structs import asdict

from rostra.catalog.core.key_commands import printable_key
from rostra.catalog.core.state import CatalogState
from rostra.catalog.selection.small import MAX_RESPONSE_BYTES
from rostra.catalog.store.sorted_records import end_of_prefix
from rostra.common.model.key_history import MAX_VERSIONS, HistoryPrefix, PastChange, VersionStamp, key_at, number_at, sort_key_of
from rostra.common.model.keys import KeyValue
from rostra.errors import BadRequest, Conflict
from rostra.v1 import keys_pb2


class _Version(NamedTuple):
    """One version of a key.

    ``number`` identifies the change that created it, and is 0 if it predates the history. ``made`` is that change's index, time and author.
    ``record`` is None for a deletion.
    """

    number: int
    made: VersionStamp
    record: KeyValue | None


def prefix_message(prefix: HistoryPrefix) -> keys_pb2.HistoryPrefix:
    return keys_pb2.HistoryPrefix(
        prefix=prefix.prefix, keep=prefix.keep, complete_from=prefix.complete_from, complete_from_ns=prefix.complete_from_ns
    )


def fill_page(
    response: keys_pb2.ListKeyVersionsResponse, request: keys_pb2.ListKeyVersionsRequest, state: CatalogState, sees: Callable[[bytes], bool]
) -> Iterator[None]:
    """Fills the response with a page of versions. Raises ``BadRequest`` or ``Conflict``.

    Yields after each key, so that the caller can let other tasks run. The response reflects the state at the first step.
    """
    prefix, is_past = state.store.history.covering(request.key), request.WhichOneof("only") in ("at_index", "at_ns")
    if request.at_index > state.applied_index:
        raise BadRequest(f"at must not exceed the last index, {state.applied_index}", field="at")
    if prefix is None:
        if is_past:
            raise Conflict(f'history is not enabled for "{printable_key(request.key)}"')
        return
    response.prefix.CopyFrom(prefix_message(prefix))
    _note_incomplete(response, request, request.key, prefix.complete_from, prefix.complete_from_ns)
    try:
        cursor = bytes.fromhex(request.page)
    except ValueError:
        raise BadRequest("page must be a value from an earlier response", field="page") from None
    first, size = key_at(cursor), 0
    for key, changes, current in _keys(state, request, first):
        yield
        if not sees(key):
            continue
        if changes and changes[0].is_first and (index := number_at(changes[0].key) - prefix.base) > prefix.complete_from:
            _note_incomplete(response, request, key, index, changes[0].made.time_ns)
        for number, made, record in _select_versions(_versions(changes, current), request, prefix):
            if cursor and key == first and number >= number_at(cursor):
                continue
            value = b"" if record is None or request.without_values else record.value
            size += len(key) + len(value) + len(made.author_account)
            if len(response.versions) >= min(request.limit or MAX_VERSIONS, MAX_VERSIONS) or (
                response.versions and size > MAX_RESPONSE_BYTES
            ):
                return
            is_restored = bool(changes) and (number or number_at(changes[0].key)) <= prefix.base
            version = response.versions.add(key=key, value=value, deleted=record is None, restored=is_restored, **asdict(made))
            if record is not None:
                version.size, version.flags = len(record.value), record.flags
            response.next = sort_key_of(key, number).hex()
    response.next = ""


def _note_incomplete(
    response: keys_pb2.ListKeyVersionsResponse, request: keys_pb2.ListKeyVersionsRequest, key: bytes, index: int, ns: int
) -> None:
    """Notes that versions of the key before this index and time may be missing. Raises ``Conflict`` if the request needs them."""
    if (request.HasField("at_index") and request.at_index < index) or (request.HasField("at_ns") and request.at_ns < ns):
        raise Conflict(f'the history of "{printable_key(key)}" is complete only from index {index} onward')
    response.complete_from, response.complete_from_ns = max(response.complete_from, index), max(response.complete_from_ns, ns)


def _keys(
    state: CatalogState, request: keys_pb2.ListKeyVersionsRequest, first: bytes
) -> Iterator[tuple[bytes, list[PastChange], KeyValue | None]]:
    """Yields the request's keys from ``first`` on, each with its changes and its current record."""
    first, end = max(first, request.key), end_of_prefix(request.key) if request.with_prefix else request.key + b"\0"
    past = state.store.history.between(first, end)
    current = chain.from_iterable(state.store.keys.below(request.key).parts(first, end))
    both: Iterator[tuple[bytes, Any]] = merge(((key_at(c.key), c) for c in past), ((r.key, r) for r in current), key=itemgetter(0))
    for key, group in groupby(both, itemgetter(0)):
        found = [each for _, each in group]
        record = found.pop() if isinstance(found[-1], KeyValue) else None
        yield key, found, record


def _versions(changes: Sequence[PastChange], current: KeyValue | None) -> list[_Version]:
    """Returns a key's versions, newest first. Each change stores the record that it replaced, which the previous change created."""
    oldest, *later = *(change.before for change in changes), current
    versions = [] if oldest is None else [_Version(0, VersionStamp(oldest.modify_index), oldest)]
    versions += [_Version(number_at(change.key), change.made, record) for change, record in zip(changes, later, strict=True)]
    return versions[::-1]


def _select_versions(versions: list[_Version], request: keys_pb2.ListKeyVersionsRequest, prefix: HistoryPrefix) -> list[_Version]:
    match request.WhichOneof("only"):
        case "index":
            return [each for each in versions if each.made.index == request.index]
        case "at_index":
            versions = [each for each in versions if each.number <= prefix.base + request.at_index]
        case "at_ns":
            oldest = prefix.base + prefix.complete_from  # the clock of a backup may have been ahead
            versions = [each for each in versions if each.number <= oldest or each.made.time_ns <= request.at_ns]
        case _:
            return [each for each in versions[:1] if each.record is None] if request.deleted else versions
    return [each for each in versions[:1] if each.record is not None]
