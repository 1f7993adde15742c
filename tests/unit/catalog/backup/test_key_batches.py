"""Batches of keys give the same state as single frames, which old logs have."""

from collections.abc import AsyncIterator
from random import Random

import pytest
from msgspec.structs import replace

from rostra.catalog.backup import restore_upload
from rostra.catalog.backup.backup import BATCH_BYTES, PART_BYTES, compress_frames
from rostra.common.backup.frames import encode_frame, to_batch
from rostra.common.model.catalog import RestorePart
from rostra.common.model.keys import KeyValue
from rostra.v1 import command_pb2

from ...common.backup.consul_files import NODE, consuls_file, key, session
from ..helpers import ID_1, Book, load, op, save
from .restoring import file_of, parts_of, restore, without_batches


def with_keys(count: int) -> Book:
    book = Book()
    for number in range(count):
        book.ok(op("set", b"%04d" % number, b"value"))
    return book


@pytest.mark.ci
@pytest.mark.parametrize("applied_index", [0, 100], ids=["new indexes", "kept indexes"])
def test_both_forms_give_the_same_state_and_the_last_record_of_a_key_counts(applied_index: int) -> None:
    chance = Random(1)
    sizes = chance.choices([0, 10, BATCH_BYTES - 4, BATCH_BYTES, PART_BYTES], [100, 200, 3, 3, 1], k=2000)
    written = [(b"%04d" % chance.randrange(300), chance.randbytes(size), chance.choice([0, 2**64 - 1])) for size in sizes]
    locks = [{}, {"LockIndex": 2}, {"LockIndex": 3, "Session": ID_1}]
    keys = [key(name, 4, 50, Value=value, Flags=flags, **chance.choice(locks)) for name, value, flags in written]
    batched = with_keys(100)
    single = Book(load(save(batched.state)))
    for part in parts_of(consuls_file((0, NODE), session(ID_1), *keys), applied_index=applied_index):
        batched.ok(part)
        single.ok(without_batches(part))
        assert len(part.frames) < PART_BYTES + 1024
    assert save(batched.state) == save(single.state)
    found = {name: (record.value, record.flags) for name, record in batched.state.store.keys.capture()}
    assert found == {name: (value, flags) for name, value, flags in written}


@pytest.mark.parametrize("step", [1, 33], ids=["neighbours", "far apart"])
def test_a_present_key_keeps_its_create_index_and_shares_its_value(step: int) -> None:
    book = with_keys(100)
    present = [book.key(b"%04d" % number) for number in range(0, 100, step)]
    restore(book, consuls_file(*(key(old.key, Value=old.value) for old in present), index=1000))
    for old in present:
        assert book.key(old.key) == replace(old, modify_index=101)
        assert book.key(old.key).value is old.value


@pytest.mark.ci
@pytest.mark.parametrize("own_cluster", ["cluster", "another"])
async def test_a_restore_proposes_batches(own_cluster: str) -> None:
    book, parts = Book(), []

    async def chunks() -> AsyncIterator[bytes]:
        yield file_of(with_keys(2500).state)

    async def propose(part: RestorePart) -> int:
        parts.append(part)
        return book.ok(part).outcome.index

    async for _ in restore_upload.restore(chunks(), lambda: book.state, propose, own_cluster=own_cluster):
        pass
    assert [part.has_key_batches for part in parts] == [True] * 3
    assert len(book.state.store.keys) == 2500


@pytest.mark.parametrize(
    ("frame", "has_key_batches", "says"),
    [
        (to_batch([KeyValue(b"k")]), False, "an unexpected frame"),
        (to_batch([KeyValue(b"k", session=ID_1)]), True, "a key whose session is missing"),
        (command_pb2.StateFrame(key_batch=command_pb2.KeyBatch(keys=[b"k"])), True, "lists differ in length"),
    ],
)
def test_a_bad_batch_changes_nothing(frame: command_pb2.StateFrame, has_key_batches: bool, says: str) -> None:
    book = with_keys(3)
    part = RestorePart(b"r" * 16, 0, compress_frames(encode_frame(frame)), last=True, has_coordinates=True, has_key_batches=has_key_batches)
    assert says in str(book.do(part).outcome.error)
    assert (len(book.state.store.keys), book.state.staging) == (3, None)
