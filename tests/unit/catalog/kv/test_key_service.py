"""KeyValueService through its client, within the process and over a socket."""

import asyncio

import pytest

from rostra.common.model.consistency import Consistency
from rostra.common.model.keys import KeyOperation, KeyValue, KeyVerb, Transaction
from rostra.common.role_clients.catalog import ReadOptions
from rostra.errors import BadRequest, NoLeader
from rostra.v1 import keys_pb2
from rostra.v1.keys_pb2_grpc import KeyValueServiceStub

from ..conftest import World


def put(key: bytes, value: bytes = b"v", **more) -> KeyOperation:
    return KeyOperation(more.pop("verb", KeyVerb.SET), key, value, **more)


async def listed(world: World, prefix: bytes, **options) -> tuple[int, list[KeyValue]]:
    found = await world.keys.list(prefix, **options)
    return found.index, [record async for records in found.parts for record in records]


async def test_a_key_is_written_read_and_removed(world: World) -> None:
    written = await world.keys.write(put(b"a/\xff", b"\0\1", flags=2**64 - 1))
    assert written.applied
    response = await world.keys.get([b"a/\xff", b"missing"])
    found, missing = response.results
    assert (found.record.key, found.record.value, found.record.flags) == (b"a/\xff", b"\0\1", 2**64 - 1)
    assert found.index == found.record.modify_index == written.index == response.meta.index
    assert not missing.HasField("record")
    removed = await world.keys.write(put(b"a/\xff", verb=KeyVerb.DELETE))
    (gone,) = (await world.keys.get([b"a/\xff"])).results
    assert not gone.HasField("record")
    assert gone.index == removed.index


async def test_a_key_that_is_read_again_and_again_shows_what_is_true(world: World) -> None:
    for number in range(3):
        written = await world.keys.write(put(b"k", b"%d" % number))
        for _ in range(3):
            (found,) = (await world.keys.get([b"k"])).results
            assert (found.record.value, found.index) == (b"%d" % number, written.index)
    await world.keys.write(put(b"k", verb=KeyVerb.DELETE))
    assert not (await world.keys.get([b"k"])).results[0].HasField("record")


async def test_a_condition_that_does_not_hold_is_an_outcome_not_an_error(world: World) -> None:
    first = await world.keys.write(put(b"k", verb=KeyVerb.CAS))
    assert first.applied
    refused = await world.keys.write(put(b"k", b"other", verb=KeyVerb.CAS))
    assert (refused.applied, refused.index) == (False, 0)
    assert refused.reason
    assert (await world.keys.write(put(b"k", b"other", verb=KeyVerb.CAS, index=first.index))).applied
    assert not (await world.keys.write(put(b"k", verb=KeyVerb.DELETE_CAS, index=first.index))).applied


async def test_a_repeated_request_is_applied_once(world: World) -> None:
    first = await world.keys.write(put(b"k", verb=KeyVerb.CAS), request_id=b"0123456789abcdef")
    again = await world.keys.write(put(b"k", verb=KeyVerb.CAS), request_id=b"0123456789abcdef")
    assert (again.applied, again.index) == (True, first.index)


async def test_lists_have_the_keys_of_the_prefix_in_order(world: World) -> None:
    for key in (b"p/b", b"p/a", b"p/c/1", b"p/c/2", b"q"):
        last = await world.keys.write(put(key))
    index, records = await listed(world, b"p/")
    assert [record.key for record in records] == [b"p/a", b"p/b", b"p/c/1", b"p/c/2"]
    assert index == last.index - 1
    _, names = await listed(world, b"p/", names_only=True, separator=b"/")
    assert names == [KeyValue(b"p/a"), KeyValue(b"p/b"), KeyValue(b"p/c/")]
    _, page = await listed(world, b"p/", after=b"p/a", limit=2)
    assert [record.key for record in page] == [b"p/b", b"p/c/1"]
    assert (await listed(world, b"nothing"))[1] == []


@pytest.mark.ci
async def test_large_answers_come_in_parts(world: World) -> None:
    values = {f"k{number}".encode(): bytes([number]) * 500_000 for number in range(8)}
    for key, value in values.items():
        await world.keys.write(put(key, value))
    some = await world.keys.get(list(values))
    assert 0 < len(some.results) < len(values)
    _, records = await listed(world, b"k")
    assert {record.key: record.value for record in records} == values


async def test_too_many_keys_at_once_are_refused(world: World) -> None:
    with pytest.raises(BadRequest, match="1025 keys were requested; the maximum is 1024"):
        await world.keys.get([b"k"] * 1025)


async def test_a_transaction_takes_effect_whole_or_not_at_all(world: World) -> None:
    index, result = await world.keys.transact(Transaction((put(b"a"), KeyOperation(KeyVerb.GET, b"a"))))
    assert not result.errors
    assert [record.modify_index for record in result.results] == [index, index]
    _, refused = await world.keys.transact(Transaction((put(b"b"), put(b"a", verb=KeyVerb.CAS))))
    assert [error.operation for error in refused.errors] == [1]
    read_index, read = await world.keys.transact(Transaction((KeyOperation(KeyVerb.GET_TREE, b""),)), Consistency.CONSISTENT)
    assert [record.key for record in read.results] == [b"a"]
    assert read_index >= index


async def test_an_answer_with_several_keys_is_bounded(in_process_world: World) -> None:
    await in_process_world.keys.write(put(b"k"))
    found = await in_process_world.keys.find([b"k", b"none"], Consistency.DEFAULT)
    assert [each.record is not None for each in found.keys] == [True, False]
    for number in range(8):
        await in_process_world.keys.write(put(b"%d" % number, bytes(500_000)))
    assert len((await in_process_world.keys.get([b"%d" % number for number in range(8)])).results) == 4


@pytest.mark.ci
async def test_without_a_leader_only_stale_reads_answer(in_process_world: World) -> None:
    await in_process_world.keys.write(put(b"k"))
    in_process_world.consensus.lead(0)
    await in_process_world.until(lambda: not in_process_world.role.leadership.contact(0).known_leader)
    stale = await in_process_world.keys.get([b"k"], Consistency.STALE)
    assert stale.results[0].record.value == b"v"
    assert not stale.meta.known_leader
    with in_process_world.short_hold(), pytest.raises(NoLeader):
        await in_process_world.keys.get([b"k"])


async def test_a_watch_has_the_present_keys_then_every_change_and_can_be_resumed(world: World) -> None:
    await world.keys.write(put(b"p/old"))
    stub = KeyValueServiceStub(world.channel)
    watch = stub.WatchKeys(keys_pb2.WatchKeysRequest(key=b"p/", with_prefix=True))
    present = await watch.read()
    assert present.present
    assert [record.key for record in present.changed] == [b"p/old"]
    await world.keys.write(put(b"other"))
    await world.keys.write(put(b"p/new"))
    change = await watch.read()
    assert [record.key for record in change.changed] == [b"p/new"]
    watch.cancel()
    await world.keys.write(put(b"p/", verb=KeyVerb.DELETE_TREE))
    resumed = stub.WatchKeys(keys_pb2.WatchKeysRequest(key=b"p/", with_prefix=True, after=change.position))
    gone = await resumed.read()
    assert not gone.present
    assert sorted(gone.removed) == [b"p/new", b"p/old"]
    resumed.cancel()


async def test_a_watch_cannot_resume_within_the_present_keys(world: World) -> None:
    for number in range(4):
        await world.keys.write(put(f"{number}".encode(), bytes(500_000)))
    watch = KeyValueServiceStub(world.channel).WatchKeys(keys_pb2.WatchKeysRequest(with_prefix=True))
    found: list[bytes] = []
    while (part := await watch.read()).more:
        assert not part.HasField("position")
        found += [record.key for record in part.changed]
    found += [record.key for record in part.changed]
    assert found == [b"0", b"1", b"2", b"3"]
    assert part.position.index == 4
    watch.cancel()


async def test_a_watch_of_one_key_ignores_its_neighbours(world: World) -> None:
    stub = KeyValueServiceStub(world.channel)
    watch = stub.WatchKeys(keys_pb2.WatchKeysRequest(key=b"k"))
    assert (await watch.read()).present
    await world.keys.write(put(b"k/below"))
    await world.keys.write(put(b"k"))
    assert [record.key for record in (await watch.read()).changed] == [b"k"]
    watch.cancel()


async def test_sessions_of_the_catalog_do_not_disturb_other_reads(world: World) -> None:
    await asyncio.gather(*(world.keys.write(put(f"{number}".encode())) for number in range(50)))
    assert (await world.client.list_nodes(ReadOptions())).value == []


async def test_what_the_leader_has_just_confirmed_is_not_old(in_process_world: World) -> None:
    await in_process_world.keys.write(put(b"k"))
    confirmed = await in_process_world.keys.get([b"k"])
    assert (confirmed.meta.known_leader, confirmed.meta.last_contact_ms) == (True, 0)
    await in_process_world.until(lambda: in_process_world.role.leadership.contact(0).last_contact_ms > 1)
    assert (await in_process_world.keys.get([b"k"], Consistency.STALE)).meta.last_contact_ms > 1
    assert (await in_process_world.keys.get([b"k", b"l"])).meta.last_contact_ms == 0


async def test_a_check_is_deleted_whatever_durations_the_operation_has(world: World) -> None:
    check = {"node": "a", "check_id": "c", "definition": {"interval_ms": 2**64 - 1}}
    request = keys_pb2.TransactRequest(transaction={"operations": [{"check": {"verb": "CATALOG_VERB_DELETE", "check": check}}]})
    assert not (await KeyValueServiceStub(world.channel).Transact(request)).result.errors
