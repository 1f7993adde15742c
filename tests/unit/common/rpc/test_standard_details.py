"""Our standard error details, read by Google's own messages."""

import grpc
import pytest

from rostra import errors
from rostra.common.rpc.status import DETAIL_KEY, STANDARD_KEY, rpc_from_error, with_standard_details

pytestmark = pytest.mark.ci
pytest.importorskip("google.rpc.status_pb2", reason="needs the group dev")

from google.rpc.error_details_pb2 import BadRequest, RetryInfo  # noqa: E402
from google.rpc.status_pb2 import Status  # noqa: E402


def trailers(error: errors.RostraError) -> dict[str, bytes]:
    failed = rpc_from_error(error)
    return dict(with_standard_details(failed.code(), str(error), failed.trailing_metadata()))


def test_a_bad_request_names_its_field() -> None:
    status, detail = Status.FromString(trailers(errors.BadRequest("no", field="name"))[STANDARD_KEY]), BadRequest()
    assert (status.code, status.message, status.details[0].Unpack(detail)) == (3, "no", True)
    assert [(each.field, each.description) for each in detail.field_violations] == [("name", "no")]


def test_a_busy_server_says_when_to_try_again() -> None:
    status, detail = Status.FromString(trailers(errors.Busy("full", retry_after_s=2.5))[STANDARD_KEY]), RetryInfo()
    assert (status.code, status.details[0].Unpack(detail), detail.retry_delay.ToMilliseconds()) == (8, True, 2500)


def test_without_details_there_is_only_our_trailer() -> None:
    assert trailers(errors.NotFound("none")).keys() == {DETAIL_KEY}


def test_a_trailer_that_cannot_be_read_is_passed_on() -> None:
    assert with_standard_details(grpc.StatusCode.UNKNOWN, "", [(DETAIL_KEY, b"\xff")]) == ((DETAIL_KEY, b"\xff"),)
