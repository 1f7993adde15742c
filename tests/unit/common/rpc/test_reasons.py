"""``google.rpc.ErrorInfo`` in failed calls, read with Google's own messages."""

from pathlib import Path
from typing import Any

import grpc
import pytest

from rostra import errors
from rostra.common.listener.rates import TRY_ELSEWHERE
from rostra.common.rpc.reasons import BY_KIND, BY_PREFIX
from rostra.common.rpc.status import DETAIL_KEY, STANDARD_KEY, end_call, error_from_rpc, rpc_from_error

pytestmark = pytest.mark.ci
pytest.importorskip("google.rpc.status_pb2", reason="needs the group dev")

from google.rpc.error_details_pb2 import ErrorInfo  # noqa: E402
from google.rpc.status_pb2 import Status  # noqa: E402

REASONS = [
    (errors.BadRequest("no", field="name"), "INVALID_ARGUMENT"),
    (errors.PermissionDenied("Permission denied"), "PERMISSION_DENIED"),
    (errors.UnknownToken(), "TOKEN_NOT_FOUND"),
    (errors.NotFound("none"), "NOT_FOUND"),
    (errors.Conflict("taken"), "FAILED_PRECONDITION"),
    (errors.Busy("full"), "RESOURCE_EXHAUSTED"),
    (errors.Busy(TRY_ELSEWHERE), "RATE_LIMITED"),
    (errors.RateLimited(errors.TRY_LATER), "RATE_LIMITED"),
    (errors.Overloaded(), "WRITE_QUEUE_FULL"),
    (errors.NoLeader(), "NO_LEADER"),
    (errors.NotLeader("one"), "NOT_LEADER"),
    (errors.ViewLate(), "NOT_SERVED"),
    (errors.NoServers(["one"]), "NO_SERVERS"),
    (errors.NoPath(), "NO_PATH_TO_DATACENTER"),
    (errors.ViewLoading(), "NOT_READY"),
    (errors.Refused("full"), "WRITES_REFUSED"),
    (errors.NotConnected("one", "refused"), "UNAVAILABLE"),
    (errors.UnknownOutcome("lost"), "OUTCOME_UNKNOWN"),
    (errors.Resync("old"), "RESYNC_REQUIRED"),
    (errors.Timeout("late"), "DEADLINE_EXCEEDED"),
    (errors.Unsupported("no"), "UNIMPLEMENTED"),
    (errors.Unsupported("Method not found!"), "METHOD_NOT_FOUND"),
]


class Context:
    takes_long_errors = True

    async def abort(self, code: grpc.StatusCode, text: str, trailers: Any) -> None:
        self.trailers: dict[str, bytes] = dict(trailers)


async def sent(code: grpc.StatusCode, text: str, trailers: Any) -> dict[str, bytes]:
    context = Context()
    await end_call(context, code, text, trailers)
    return context.trailers


@pytest.mark.parametrize(("error", "reason"), REASONS)
async def test_an_error_keeps_its_reason_when_it_is_forwarded_or_raised_again(error: errors.RostraError, reason: str) -> None:
    original = rpc_from_error(error)
    for failed in (original, rpc_from_error(error_from_rpc(original))):
        trailers = await sent(failed.code(), str(error), failed.trailing_metadata())
        assert ErrorInfo.FromString(trailers["google.rpc.errorinfo-bin"]) == ErrorInfo(reason=reason, domain="rostra")
        assert trailers[DETAIL_KEY] == failed.trailing_metadata()[DETAIL_KEY]
        assert await sent(failed.code(), str(error), trailers.items()) == trailers
        (detail,) = Status.FromString(trailers[STANDARD_KEY]).details
        assert detail.Is(ErrorInfo.DESCRIPTOR) != isinstance(error, errors.BadRequest | errors.Busy)


@pytest.mark.parametrize("trailers", [[], [(DETAIL_KEY, b"\xff")]])
async def test_without_a_readable_detail_the_reason_is_the_status_code(trailers: Any) -> None:
    status = Status.FromString((await sent(grpc.StatusCode.INTERNAL, "internal error", trailers))[STANDARD_KEY])
    info = ErrorInfo()
    assert status.details[0].Unpack(info)
    assert (status.code, status.message, info.reason) == (13, "internal error", "INTERNAL")


def test_every_reason_is_tested_and_documented() -> None:
    tested = {reason for _, reason in REASONS}
    assert tested >= {*BY_KIND.values(), *(reason for _, _, reason in BY_PREFIX)}
    page = (Path(__file__).parents[4] / "docs/guides/use/grpc.md").read_text()
    assert [reason for reason in tested - grpc.StatusCode.__members__.keys() if f"| `{reason}` |" not in page] == []
