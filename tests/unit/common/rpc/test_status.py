"""Errors keep their data on the way between processes."""

import grpc
import pytest
from grpc import aio

from rostra import errors
from rostra.common.backup.archive import BadSnapshot
from rostra.common.backup.seal import WrongKey
from rostra.common.rpc.status import detail_from_error, error_from_detail, error_from_rpc, grpc_status, http_status
from rostra.consensus.etcd.failures import OutOfSpace
from rostra.errors import BadRequest, Busy, Conflict, NotConnected, NotServed, RostraError, Timeout, Unavailable


@pytest.mark.parametrize(
    "error", [BadRequest("no", field="name"), Busy("full", retry_after_s=2.5), Conflict("taken"), Conflict("locked", retry_after_s=4.2)]
)
def test_an_error_is_the_same_after_the_wire(error: RostraError) -> None:
    received = error_from_detail(detail_from_error(error))
    assert (type(received), str(received), vars(received)) == (type(error), str(error), vars(error))


def test_a_request_that_was_not_served_is_a_missing_leader_to_an_older_agent_and_keeps_its_text() -> None:
    detail = detail_from_error(NotServed("the disk is full"))
    assert (detail.kind, str(error_from_detail(detail))) == ("NoLeader", "rpc error getting client: the disk is full")


@pytest.mark.parametrize(
    ("code", "details", "kind", "text"),
    [
        ("DEADLINE_EXCEEDED", "Deadline Exceeded", Timeout, "the server did not answer in time (i/o timeout)"),
        (
            "UNAVAILABLE",
            "Socket closed",
            Unavailable,
            "lost contact with the server during the call: connection reset (gRPC: Socket closed)",
        ),
        (
            "UNAVAILABLE",
            "failed to connect to all addresses; last error: UNAVAILABLE: ipv4:10.0.0.1:8300: Socket closed",
            NotConnected,
            "10.0.0.1:8300 cannot be reached: Socket closed",
        ),
    ],
)
def test_no_text_of_grpc_stands_alone(code: str, details: str, kind: type, text: str) -> None:
    error = error_from_rpc(aio.AioRpcError(grpc.StatusCode[code], aio.Metadata(), aio.Metadata(), details=details))
    assert (type(error), str(error)) == (kind, text)


@pytest.mark.parametrize(
    ("error", "kind"),
    [
        (errors.UnknownToken(), "PermissionDenied"),
        (errors.PermissionDenied('Permission denied: the key "ACL not found"'), "PermissionDenied"),
        (errors.NoTtl(f'CheckID "web" {errors.NO_TTL}'), "NotFound"),
        (errors.NoRoomForView(f"too large ({errors.VIEW_LIMIT})"), "Busy"),
        (errors.RateLimited(errors.TRY_LATER), "Busy"),
    ],
)
def test_an_error_that_chooses_a_path_keeps_its_type_and_has_a_kind_that_every_version_knows(error, kind):
    detail = detail_from_error(error)
    assert (detail.kind, type(error_from_detail(detail))) == (kind, type(error))


ERROR_CLASSES = [each for each in vars(errors).values() if isinstance(each, type) and issubclass(each, RostraError)]


@pytest.mark.ci
@pytest.mark.parametrize("base", [*ERROR_CLASSES, BadSnapshot, WrongKey, OutOfSpace])
def test_every_error_and_any_new_subclass_keeps_its_status(base: type[RostraError]) -> None:
    for kind in (base, type("NewError", (base,), {})):
        error = kind.__new__(kind, "text")  # the constructors differ
        received = error_from_detail(detail_from_error(error))
        assert http_status(received) == http_status(error)
        # An internal error of one server lets the caller try another.
        assert grpc_status(received) == (grpc.StatusCode.UNAVAILABLE if base is RostraError else grpc_status(error))


@pytest.mark.parametrize(
    "error", [BadSnapshot("no"), errors.ConfigError(["no"]), errors.NotLeader(), errors.NoServers(), errors.NoPath(), errors.Refused("no")]
)
def test_the_kinds_that_releases_recognize_keep_their_names(error: RostraError) -> None:
    assert detail_from_error(error).kind == type(error).__name__
