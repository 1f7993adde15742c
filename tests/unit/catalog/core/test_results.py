"""What is remembered of the outcome of a request."""

import pytest

from rostra.catalog.core.results import MAX_TRANSACTION_BYTES, CommandOutcome, Results
from rostra.common.model.keys import KeyValue, OperationError, TransactionResult
from rostra.common.model.proto_keys import transaction_result_to_proto
from rostra.errors import BadRequest
from tests.support.work import counted_lines

from ..helpers import Book, op


def remembered(result):
    results = Results()
    results.remember(b"id", CommandOutcome(1, None, result))
    return results.get(b"id").transaction


@pytest.mark.ci
@pytest.mark.parametrize("others", [0, 7, 8, 9, 40])
@pytest.mark.parametrize("has_failed", [False, True])
def test_a_result_is_remembered_exactly_if_its_encoding_is_within_the_limit(others, has_failed):
    sizes = set()
    first = MAX_TRANSACTION_BYTES - others * (8 if has_failed else 7) - 20
    for length in range(first, first + 30):
        if has_failed:
            result = TransactionResult(errors=(*[OperationError(1, "no")] * others, OperationError(2, "x" * length)))
        else:
            result = TransactionResult((*[KeyValue(b"k")] * others, KeyValue(b"k", b"x" * length)))
        size = transaction_result_to_proto(result).ByteSize()
        sizes.add(size)
        assert remembered(result) == (result if size <= MAX_TRANSACTION_BYTES else None)
    assert {MAX_TRANSACTION_BYTES, MAX_TRANSACTION_BYTES + 1} <= sizes


def test_a_result_is_not_encoded_beyond_the_limit():
    def lines(records):
        result = TransactionResult((KeyValue(b"k" * 100),) * records)
        with counted_lines() as count:
            assert remembered(result) is None
        return count()

    assert lines(1000) == lines(20)


def test_a_remembered_error_holds_no_stack_frames():
    book = Book()
    with pytest.raises(BadRequest) as first:
        raise book.do(op("set", b""), b"id").outcome.error
    again = book.do(op("set", b""), b"id").outcome.error
    assert (type(again), str(again), again.field, again.__traceback__) == (BadRequest, str(first.value), "key", None)
