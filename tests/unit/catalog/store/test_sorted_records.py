"""The table of keys against a dictionary."""

import asyncio
import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rostra.catalog.driver.discarded import Discarded
from rostra.catalog.store import sorted_records
from rostra.catalog.store.deletions import Deletion
from rostra.catalog.store.sorted_records import SortedRecords, end_of_prefix
from tests.support.tiers import examples

pytestmark = pytest.mark.ci

KEYS = st.binary(max_size=3)


@pytest.fixture(autouse=True)
def _small_chunks(monkeypatch):
    monkeypatch.setattr(sorted_records, "MAX_CHUNK", 8)
    monkeypatch.setattr(sorted_records, "SMALL_CHUNK", 2)


def assert_equal(table: SortedRecords[Deletion], model: dict[bytes, Deletion]) -> None:
    assert list(table) == [model[key] for key in sorted(model)]
    assert len(table) == len(model)


def under(model: dict[bytes, Deletion], first: bytes, last: bytes | None) -> list[Deletion]:
    return [model[key] for key in sorted(model) if first <= key and (last is None or key < last)]


@pytest.mark.parametrize("seed", range(30))
def test_it_holds_what_a_dictionary_holds(seed) -> None:
    rng = random.Random(seed)
    table: SortedRecords[Deletion] = SortedRecords()
    model: dict[bytes, Deletion] = {}
    copies = []

    def key() -> bytes:
        return bytes(rng.choices(b"ab\xff", k=rng.randrange(7)))

    for index in range(1, 1500):
        first = key()
        last = rng.choice([None, end_of_prefix(first), max(first, key())])
        match rng.randrange(40):
            case 0 | 1 as number:
                removed = table.remove(first, last)
                assert list(removed) == under(model, first, last)
                if number:
                    table.insert_range(removed)
                for record in () if number else removed:
                    del model[record.key]
            case 2:
                copies.append((table.copy(first, last), first, last, under(model, first, last)))
            case 3:
                more = [Deletion(key(), index) for _ in range(rng.randrange(20))]
                table.extend(more if rng.random() < 0.5 else sorted(more, key=lambda record: record.key))
                model |= {record.key: record for record in more}
            case number if number < 12:
                table.set(first, None)
                model.pop(first, None)
            case number:
                model[first] = Deletion(first, rng.randrange(index) if number == 39 else index)
                table.set(first, model[first])
        assert table.get(first) == model.get(first)
        found = under(model, first, last)
        assert [record for part in table.parts(first, last) for record in part] == found
        assert table.first(first, last) == (found[0] if found else None)
        assert table.newest(first, last) == max((record.modify_index for record in found), default=0)
    assert_equal(table, model)
    for copied, first, last, then in copies:
        assert [record for part in copied.parts(first, last) for record in part] == then
    changed = {record.key for record in table.changed_after(1000)}
    assert changed == {key for key, record in model.items() if record.modify_index > 1000}
    drained = table.copy()
    assert [record for part in drained.drain() for record in part] == list(table)
    assert_equal(drained, {})


@given(KEYS, KEYS)
@settings(max_examples=examples(200))
def test_the_end_of_a_prefix_is_behind_all_its_keys_and_before_all_others(prefix, key) -> None:
    end = end_of_prefix(prefix)
    assert key.startswith(prefix) == (prefix <= key and (end is None or key < end))


async def test_discarded_records_are_freed_in_the_next_turns_of_the_event_loop() -> None:
    tables: list[SortedRecords[Deletion]] = [SortedRecords(), SortedRecords()]
    for number in range(1000):
        tables[number % 2].set(b"%d" % number, Deletion(b"%d" % number, 1))
    Discarded().add(tables)
    assert sum(map(len, tables)) == 1000
    async with asyncio.timeout(60):
        while any(map(len, tables)):  # noqa: ASYNC110 (no event signals it)
            await asyncio.sleep(0)
