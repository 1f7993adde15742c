"""Writes under way, without a stream."""

import pytest

from rostra.common.role_clients.messages import WriteResult
from rostra.common.rpc.status import detail_from_error, error_from_detail
from rostra.errors import BadRequest, Busy, NoLeader, Overloaded, Refused, UnknownOutcome
from rostra.views.streams.writes import MAX_BATCH_BYTES, MAX_BATCH_COUNT, FinalResult, Writes


@pytest.fixture
def writes() -> Writes[str, str]:
    return Writes(1000)


def test_writes_go_out_in_order_and_in_batches_of_bounded_count(writes: Writes[str, str]) -> None:
    for number in range(MAX_BATCH_COUNT + 1):
        writes.add(f"{number}", 1, "", 0.0, 7.0)
    first, second = writes.take(0.0), writes.take(0.0)
    assert [write.payload for write in first] == [f"{number}" for number in range(MAX_BATCH_COUNT)]
    assert [write.payload for write in second] == [f"{MAX_BATCH_COUNT}"]
    assert writes.take(0.0) == []


def test_a_batch_is_bounded_in_bytes_but_never_empty(writes: Writes[str, str]) -> None:
    for payload in "abc":
        writes.add(payload, MAX_BATCH_BYTES - 1, "", 0.0, 7.0)
    assert [len(writes.take(0.0)) for _ in range(3)] == [1, 1, 1]


def test_more_than_the_bound_are_refused_as_busy() -> None:
    writes: Writes[str, str] = Writes(2)
    writes.add("a", 1, "", 0.0, 7.0)
    writes.add("b", 1, "", 0.0, 7.0)
    writes.take(0.0)
    with pytest.raises(Busy):
        writes.add("c", 1, "", 0.0, 7.0)


@pytest.mark.parametrize(("was_sent", "error"), [(False, Overloaded), (True, UnknownOutcome)])
def test_overload_is_final_and_promises_nothing_about_an_earlier_attempt(writes: Writes[str, str], was_sent: bool, error: type) -> None:
    writes.add("a", 1, "A", 0.0, 7.0)
    if was_sent:
        writes.take(0.0)
        writes.on_stream_lost()
    decided = writes.on_result(WriteResult(writes.take(0.0)[0].sequence, 0, Overloaded()))
    assert isinstance(decided, FinalResult)
    assert isinstance(decided.error, error)


def test_a_result_is_delivered_to_its_writer_whatever_the_order(writes: Writes[str, str]) -> None:
    writes.add("a", 1, "A", 0.0, 7.0)
    writes.add("b", 1, "B", 0.0, 7.0)
    a, b = writes.take(0.0)
    error = BadRequest("no", field="f")
    assert writes.on_result(WriteResult(b.sequence, 8)) == FinalResult("B", 8, None)
    assert writes.on_result(WriteResult(a.sequence, 0, error)) == FinalResult("A", 0, error)
    assert writes.on_result(WriteResult(a.sequence, 0)) is None, "only once"
    assert len(writes) == 0


def test_after_a_broken_stream_writes_are_sent_again_in_order_before_newer_ones(writes: Writes[str, str]) -> None:
    for payload in "ab":
        writes.add(payload, 1, "", 0.0, 7.0)
    old = {write.sequence for write in writes.take(0.0)}
    writes.add("c", 1, "", 0.0, 7.0)
    writes.on_stream_lost()
    again = writes.take(0.0)
    assert [write.payload for write in again] == ["a", "b", "c"]
    assert old.isdisjoint(write.sequence for write in again)
    assert [write.may_be_applied for write in again] == [True, True, False]


def test_the_fate_of_a_write_is_unknown_once_it_was_handed_on_and_no_leader_before(writes: Writes[str, str]) -> None:
    write = writes.add("a", 1, "", 0.0, 7.0)
    assert isinstance(write.timeout_error(), NoLeader)
    writes.take(0.0)
    assert isinstance(write.timeout_error(), UnknownOutcome)
    assert writes.on_result(WriteResult(write.sequence, 0, NoLeader())) is write
    assert isinstance(write.timeout_error(), NoLeader), "the catalog said that it was not proposed"
    writes.take(0.0)
    assert writes.on_result(WriteResult(write.sequence, 0, UnknownOutcome("?"))) is write
    writes.take(0.0)
    assert writes.on_result(WriteResult(write.sequence, 0, NoLeader())) is write
    assert isinstance(write.timeout_error(), UnknownOutcome), "an earlier attempt may have succeeded"


def test_busy_is_reported_unless_an_earlier_attempt_may_have_succeeded(writes: Writes[str, str]) -> None:
    write = writes.add("a", 1, "A", 0.0, 7.0)
    writes.take(0.0)
    writes.on_stream_lost()
    writes.take(0.0)
    assert writes.on_result(WriteResult(write.sequence, 0, Busy("full"))) is write
    fresh = writes.add("b", 1, "B", 0.0, 7.0)
    writes.take(0.0)
    assert isinstance(writes.on_result(WriteResult(fresh.sequence, 0, Busy("full"))), FinalResult)


def test_a_refusal_of_the_log_is_reported_immediately_unless_an_earlier_attempt_may_have_succeeded(writes: Writes[str, str]) -> None:
    full = error_from_detail(detail_from_error(Refused("etcd rejected the request: database space exceeded")))
    old = writes.add("a", 1, "A", 0.0, 7.0)
    writes.take(0.0)
    writes.on_stream_lost()
    new = writes.add("b", 1, "B", 0.0, 7.0)
    writes.take(0.0)
    assert writes.on_result(WriteResult(new.sequence, 0, full)) == FinalResult("B", 0, full)
    assert writes.on_result(WriteResult(old.sequence, 0, full)) is old
    assert isinstance(old.timeout_error(), UnknownOutcome)
    assert "space exceeded" in str(old.timeout_error())


def test_a_forgotten_write_is_not_sent_again(writes: Writes[str, str]) -> None:
    write = writes.add("a", 1, "", 0.0, 7.0)
    writes.take(0.0)
    writes.forget(write)
    writes.on_stream_lost()
    assert writes.take(0.0) == []


def test_a_write_keeps_its_age_when_it_is_sent_again(writes: Writes[str, str]) -> None:
    first = writes.add("a", 1, "", 0.0, 7.0)
    writes.take(0.0)
    writes.add("b", 1, "", 1.0, 8.0)
    writes.on_stream_lost()
    assert ([write.timeout_s for write in writes.take(2.0)], writes.oldest_at) == ([5.0, 6.0], 0.0)
    writes.forget(first)
    assert writes.oldest_at == 1.0
