"""The append rule, on an etcd in memory that answers at once."""

from rostra.common.model.keys import SMALL_COMMAND_BYTES
from rostra.common.rpc.inprocess import MAX_MESSAGE_BYTES
from rostra.consensus.core.model import PeerId
from rostra.consensus.etcd.access import MAX_RESPONSE_BYTES
from rostra.consensus.etcd.bootstrap import create_request
from rostra.consensus.etcd.keys import Batch, Cluster, encode_batch
from rostra.consensus.etcd.log import PAGE, append_request, next_batch, read_request
from rostra.consensus.etcd.state import PageResult, State
from rostra.consensus.etcd.write import BATCH_BYTES
from rostra.etcd import wire_pb2

from .servers import KEYS
from .store import Store


def begun(first_index: int = 1) -> Store:
    store = Store(lambda: 0.0)
    assert store.txn(create_request(KEYS, Cluster("c", 1), b"begin", 5, first_index=first_index)).succeeded
    return store


def server(store: Store, name: str = "a") -> State:
    state = State(KEYS, PeerId(name, name), 1)
    catch_up(state, store)
    return state


def catch_up(state: State, store: Store) -> None:
    while state.apply_page(store.txn(state.page_request())) is not PageResult.ALL:
        pass


def append(state: State, store: Store, nonce: bytes, *commands: bytes, now_ns: int = 7) -> bool:
    """One attempt of a server. It learns the result, if it succeeded."""
    first, batch = state.log.last_index + 1, next_batch(state.log, nonce, commands, 1, now_ns)
    response = store.txn(append_request(KEYS, state.log, batch))
    if response.succeeded:
        state.add_batch(first, batch, encode_batch(batch))
    return response.succeeded


def test_of_two_servers_at_the_same_position_one_wins_and_the_other_learns_what_stands_there() -> None:
    store = begun()
    a, b = server(store, "a"), server(store, "b")
    assert append(a, store, b"1", b"x", b"y")
    request = append_request(KEYS, b.log, next_batch(b.log, b"2", [b"z"], 1, 7))
    response = store.txn(request)
    assert not response.succeeded
    b.add_batches(response.responses[0].response_range.kvs)
    assert b.log.slice(2, 4) == a.log.slice(2, 4)
    assert append(b, store, b"2", b"z")
    assert b.log.last_index == 4


def test_an_attempt_that_arrives_late_changes_nothing() -> None:
    """Not while its position is taken, and not after that position and the one before were trimmed."""
    store = begun()
    a, b = server(store, "a"), server(store, "b")
    late = append_request(KEYS, a.log, next_batch(a.log, b"late", [b"late"], 1, 7))
    for number in range(5):
        assert append(b, store, b"%d" % number, b"x")
    assert not store.txn(late).succeeded
    trim = wire_pb2.DeleteRangeRequest(key=KEYS.log_start, range_end=KEYS.log(6))
    store.txn(wire_pb2.TxnRequest(success=[wire_pb2.RequestOp(request_delete_range=trim)]))
    assert not store.txn(late).succeeded


def test_another_batch_at_the_last_position_stops_appends_and_reads() -> None:
    """etcd was restored from a backup, and another server has written since: the key exists, even with the same revision."""
    store = begun()
    a, backup = server(store, "a"), store.backup()
    assert append(a, store, b"1", b"x")
    store.restore(backup)
    assert append(server(store, "b"), store, b"2", b"y")
    assert not append(a, store, b"3", b"z")
    assert not store.txn(read_request(KEYS, a.log)).succeeded, "nor can it answer a read from its log"


def test_time_never_falls_along_the_log() -> None:
    store = begun()
    a = server(store)
    append(a, store, b"1", b"x", now_ns=100)
    append(a, store, b"2", b"y", now_ns=50)
    assert [entry.time_ns for entry in a.log.slice(1, 4)] == [5, 100, 100]


def test_an_own_batch_is_found_whichever_way_it_comes() -> None:
    store = begun()
    a = server(store)
    batch = next_batch(a.log, b"mine", [b"x"], 1, 7)
    a.log.track(b"mine")
    store.txn(append_request(KEYS, a.log, batch))  # the response is lost
    a.apply_events(wire_pb2.WatchResponse(events=store.history[-1:]))
    assert a.log.tracked_position == (2, 1)


def test_pages_are_limited_by_number_and_fit_into_an_answer() -> None:
    """etcd counts keys, not bytes, and gRPC refuses a larger answer than the channel allows."""
    state = server(begun())
    pages = [operation.request_range for operation in state.page_request().success]
    ranges = [operation.request_range for operation in append_request(KEYS, state.log, next_batch(state.log, b"", [b""], 1, 0)).failure]
    assert all(0 < each.limit <= PAGE for each in [*pages, *ranges] if each.range_end == KEYS.log_end)
    largest = len(encode_batch(Batch(b"0" * 12, 1, 1, 1, 2, [b"x" * MAX_MESSAGE_BYTES])))
    assert BATCH_BYTES < len(encode_batch(Batch(b"0" * 12, 1, 1, 1, 2, [b"x" * SMALL_COMMAND_BYTES]))) < 1.5 * 1024 * 1024
    assert largest * PAGE < MAX_RESPONSE_BYTES


def test_a_log_can_begin_at_a_later_index() -> None:
    state = server(begun(first_index=124))
    assert (state.log.base_index, state.log.last_index) == (123, 124)
    assert state.snapshot is not None
    assert (state.snapshot.index, state.snapshot.term) == (123, state.log.term(123))
