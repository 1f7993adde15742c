"""Splits lists of records into pages of limited size, and sorts them as a view would. Pure."""

import heapq
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, islice
from operator import attrgetter
from typing import Any, Final

from rostra.common.model.catalog import Check, Node, ServiceInstance, ServiceSummary

PAGE_RECORDS: Final = 256
"""Maximum number of records in a page. Selecting and encoding this many instances takes about a millisecond."""
PAGE_BYTES: Final = 1024 * 1024
"""A page is split if its records may be larger than this. Encoding this much takes a few milliseconds."""
RECORD_BYTES: Final = 256
"""The approximate size of a record without its variable-length fields."""
PAIR_BYTES: Final = 640
"""The maximum size of one metadata key and value."""


def paginate[R](records: Iterable[R]) -> Iterator[list[R]]:
    """Yields the records in pages, consuming ``records`` lazily."""
    rest = iter(records)
    while page := list(islice(rest, PAGE_RECORDS)):
        yield page


def in_order[R](pages: Iterable[list[R]], key: Callable[[R], Any]) -> Iterator[list[R]]:
    """Sorts pages that are nearly in order. Until the first result is ready, yields an empty page per step, so that the caller can pause.

    The tables are sorted by lowercase name, and views by the name as written. Usually, sorting each page is enough.
    """
    runs: list[list[list[R]]] = []
    for page in pages:
        if page:
            page.sort(key=key)
            if not runs or key(page[0]) < key(runs[-1][-1][-1]):
                runs.append([])
            runs[-1].append(page)
        yield []
    yield from runs[0] if len(runs) == 1 else paginate(heapq.merge(*map(chain.from_iterable, runs), key=key))


def split_if_large[R](page: list[R]) -> Iterator[list[R]]:
    """Yields the page, split into parts if it may exceed ``PAGE_BYTES``. A single record can still be larger."""
    if len(page) > 1 and _SIZES[type(page[0])](page) > PAGE_BYTES:
        yield from split_if_large(page[: len(page) // 2])
        yield from split_if_large(page[len(page) // 2 :])
    else:
        yield page


def _total(records: Iterable[Any], field: str) -> int:
    return sum(map(len, map(attrgetter(field), records)))


def _total_of_tags(records: Iterable[Any], field: str) -> int:
    return sum(map(len, map(",".join, map(attrgetter(field), records))))


def _size_of_nodes(page: Sequence[Node]) -> int:
    return RECORD_BYTES * len(page) + PAIR_BYTES * _total(page, "meta")


def _size_of_summaries(page: Sequence[ServiceSummary]) -> int:
    return RECORD_BYTES * len(page) + _total_of_tags(page, "tags")


def _size_of_checks(page: Sequence[Check]) -> int:
    texts = sum([len(each.output) + len(each.notes) + len(each.definition.body) + len(",".join(each.service_tags)) for each in page])
    return RECORD_BYTES * len(page) + texts


def _size_of_instances(page: Sequence[ServiceInstance]) -> int:
    pairs = _total(page, "node.meta") + _total(page, "service.meta")
    checks = _size_of_checks(list(chain.from_iterable(map(attrgetter("checks"), page))))
    return 2 * RECORD_BYTES * len(page) + PAIR_BYTES * pairs + _total(page, "service.proxy") + _total_of_tags(page, "service.tags") + checks


_SIZES: Final[dict[type, Callable[[Any], int]]] = {
    Node: _size_of_nodes,
    ServiceSummary: _size_of_summaries,
    Check: _size_of_checks,
    ServiceInstance: _size_of_instances,
}
