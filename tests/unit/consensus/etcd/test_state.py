"""What a server makes of the responses of etcd: it continues only a log that provably follows its own."""

import msgspec
import pytest

from rostra.consensus.core.model import PeerId
from rostra.consensus.etcd.bootstrap import create_request
from rostra.consensus.etcd.keys import Cluster, Keys, Snapshot, encode_batch, encode_record
from rostra.consensus.etcd.log import Behind, next_batch, read_request
from rostra.consensus.etcd.methods import delete, put, transaction
from rostra.consensus.etcd.state import PageResult, Restored, State
from rostra.etcd import wire_pb2

from .store import Store

KEYS = Keys("/r/")


class World:
    """``own`` has read entries 1 to 4. Then etcd was restored, so that it ends at 2. ``fields``: how many a batch has in this version."""

    def __init__(self, fields=8, *, restored=True):
        self.fields = fields
        self.etcd = Store(lambda: 0.0)
        self.etcd.txn(create_request(KEYS, Cluster("c", 1), b"0", 1))
        self.count = 0
        self.append(1)
        backup = self.etcd.backup()
        self.append(1, 1)
        self.own = self.started()
        if restored:
            self.etcd.restore(backup)

    def started(self):
        state = State(KEYS, PeerId("n", "p"), 2)
        self.catch_up(state)
        return state

    def catch_up(self, state):
        while state.apply_page(self.etcd.txn(state.page_request())) is not PageResult.ALL:
            pass

    def append(self, *sizes):
        """Another server appends batches of so many commands."""
        for size in sizes:
            self.count += 1
            held = self.started().log
            batch = next_batch(held, b"%012d" % self.count, [b"command"] * size, 1, 100 + self.count)
            value = msgspec.msgpack.encode(msgspec.msgpack.decode(encode_batch(batch))[: self.fields])
            self.etcd.txn(transaction((), [put(KEYS.log(held.last_index + 1), value)]))

    def save_snapshot(self, log_from):
        held = self.started().log
        snapshot = Snapshot("s", held.last_index, held.last_term, held.last_time_ns, 0, 0, 0, log_from)
        self.etcd.txn(transaction((), [put(KEYS.snapshot, encode_record(snapshot)), delete(KEYS.log_start, KEYS.log(log_from))]))

    def last_change(self):
        return wire_pb2.WatchResponse(events=[each for each in self.etcd.history if each.kv.mod_revision == self.etcd.revision])


VERSIONS = pytest.mark.parametrize("fields", [6, 7, 8], ids=["0.3", "0.4", "0.5"])


@pytest.mark.ci
@VERSIONS
@pytest.mark.parametrize("sizes", [(), (1, 1), (1, 1, 1), (2, 1), (3, 1), (9,)])
def test_a_restored_log_is_refused_wherever_its_batches_begin(fields, sizes):
    world = World(fields)
    world.append(*sizes)
    assert not world.etcd.txn(read_request(KEYS, world.own.log)).succeeded
    with pytest.raises(Restored):
        world.catch_up(world.own)
    assert world.own.log.last_index == 4


@VERSIONS
@pytest.mark.parametrize("log_from", [5, 6])
def test_a_server_that_waits_for_a_decision_takes_no_snapshot_and_no_trimmed_log(fields, log_from):
    world = World(fields)
    with pytest.raises(Restored):
        world.catch_up(world.own)
    world.append(2, 1, 1)
    world.save_snapshot(log_from)
    with pytest.raises(Restored):
        world.catch_up(world.own)
    assert world.own.snapshot is None


@VERSIONS
def test_a_watch_does_not_bring_a_batch_of_another_history(fields):
    world = World(fields)
    world.append(1, 1, 1)
    with pytest.raises(Behind):
        world.own.apply_events(world.last_change())
    assert world.own.log.last_index == 4


def test_a_watch_does_not_bring_a_snapshot_of_another_history():
    world = World()
    world.append(1, 1)
    world.save_snapshot(1)
    with pytest.raises(Behind):
        world.own.apply_events(world.last_change())
    assert world.own.snapshot is None


def test_a_log_that_was_trimmed_up_to_the_own_end_is_continued_if_its_first_batch_says_so():
    for restored in (False, True):
        world = World(restored=restored)
        world.append(*[1] * (3 if restored else 1))
        world.save_snapshot(5)
        if restored:
            with pytest.raises(Restored):
                world.catch_up(world.own)
        else:
            world.catch_up(world.own)
            assert (world.own.gaps, world.own.log.last_index, world.own.log.term(4)) == (0, 5, 1)


@pytest.mark.parametrize(("fields", "log_from"), [(7, 5), (8, 6)])
def test_without_a_proof_no_state_machine_keeps_its_state(fields, log_from):
    world = World(fields)
    world.append(2, 1, 1)
    world.save_snapshot(log_from)
    world.catch_up(world.own)
    assert (world.own.gaps, world.own.log.last_index, world.own.log.term(4)) == (1, 6, None)


@VERSIONS
def test_a_server_goes_on_when_etcd_has_its_log_again(fields):
    world = World(fields, restored=False)
    newest = world.etcd.backup()
    world.etcd.txn(transaction((), [delete(KEYS.log(4))]))
    with pytest.raises(Restored):
        world.catch_up(world.own)
    world.etcd.restore(newest)
    world.append(1)
    world.catch_up(world.own)
    assert (world.own.is_restored, world.own.log.last_index) == (False, 5)
    assert world.etcd.txn(read_request(KEYS, world.own.log)).succeeded


def test_a_page_that_was_asked_for_before_the_log_grew_forgets_nothing():
    world = World(restored=False)
    early = world.etcd.txn(world.own.page_request())
    world.append(1)
    world.own.apply_events(world.last_change())
    assert world.own.apply_page(early) is PageResult.MORE
    world.catch_up(world.own)
    assert (world.own.log.base_index, world.own.log.last_index, world.own.is_current) == (0, 5, True)
