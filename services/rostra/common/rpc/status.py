"""Converts ``rostra.errors`` to gRPC status codes and HTTP codes, and gRPC failures back to errors.

A failed call carries a status code, the error's text as details, and an ``ErrorDetail`` in the trailing metadata, so that a client can
raise the same error as the server. Within a stream, the ``ErrorDetail`` is part of the message. Libraries of other languages read the same
facts from gRPC's standard trailer, ``grpc-status-details-bin``.
"""

import asyncio
import contextlib
import re
from collections.abc import Iterable
from typing import Any, Final

import grpc
from google.protobuf.message import DecodeError
from grpc import aio

from rostra import errors
from rostra.common.rpc.reasons import DOMAIN, reason_of
from rostra.standard.status_pb2 import BadRequest, ErrorInfo, RetryInfo, Status
from rostra.v1 import common_pb2

DETAIL_KEY: Final = "rostra-error-bin"
STANDARD_KEY: Final = "grpc-status-details-bin"
REASON_KEY: Final = "google.rpc.errorinfo-bin"
MAX_TEXT_BYTES: Final = 800
"""The longest error text for clients that are not rostra's own processes. A client drops the whole status if the trailers exceed 8 KiB, and
they contain the text four times: once percent-encoded, and three times in base64."""
MAX_NAME_BYTES: Final = 128
MAX_TRIED: Final = 16
OWN_USER_AGENT: Final = "rostra-role"
"""Marks the channels between rostra's processes. They accept longer trailers, so that the HTTP API can show the whole text."""
MAX_OWN_TEXT_BYTES: Final = 2 << 20

CALL_FAILURES: Final = (aio.AioRpcError, aio.UsageError, asyncio.CancelledError)
"""The exceptions that gRPC raises for a failed call."""


_TABLE: Final[dict[type[errors.RostraError], tuple[grpc.StatusCode, int]]] = {
    errors.BadRequest: (grpc.StatusCode.INVALID_ARGUMENT, 400),
    errors.PermissionDenied: (grpc.StatusCode.PERMISSION_DENIED, 403),
    errors.NotFound: (grpc.StatusCode.NOT_FOUND, 404),
    errors.Conflict: (grpc.StatusCode.FAILED_PRECONDITION, 400),
    errors.Busy: (grpc.StatusCode.RESOURCE_EXHAUSTED, 429),
    errors.UnknownOutcome: (grpc.StatusCode.UNKNOWN, 500),
    errors.Unavailable: (grpc.StatusCode.UNAVAILABLE, 500),
    errors.Resync: (grpc.StatusCode.OUT_OF_RANGE, 500),
    errors.Timeout: (grpc.StatusCode.DEADLINE_EXCEEDED, 500),
    errors.Unsupported: (grpc.StatusCode.UNIMPLEMENTED, 501),
    errors.RostraError: (grpc.StatusCode.INTERNAL, 500),
}

_KINDS: Final = frozenset(
    {
        errors.AddressTaken,
        errors.ConfigError,
        errors.NoLeader,
        errors.NoPath,
        errors.NoServers,
        errors.NotConnected,
        errors.NotLeader,
        errors.NotReady,
        errors.Refused,
        *_TABLE,
    }
)
"""The classes whose names are sent as ``ErrorDetail.kind``. Any other error is sent as its nearest base class here, because a receiver
turns an unknown kind into ``Unavailable``. ``error_from_detail`` restores a few subclasses from their text."""

_NOT_REACHED: Final = re.compile(
    r"failed to connect to all addresses; last error: \w+: (?:ipv[46]:)?(?P<where>\S+): (?:.*(?:error|remote host): (?=[^:]+$))?(?P<why>.+)"
)
NO_RESPONSE: Final = "the server did not answer in time (i/o timeout)"
"""The text of a timeout. Consul's clients recognize "i/o timeout" and "connection reset": the request may have been applied, and they retry
it if that is harmless."""


_FROM_STATUS: Final[dict[grpc.StatusCode, type[errors.RostraError]]] = {
    grpc.StatusCode.INVALID_ARGUMENT: errors.BadRequest,
    grpc.StatusCode.PERMISSION_DENIED: errors.PermissionDenied,
    grpc.StatusCode.NOT_FOUND: errors.NotFound,
    grpc.StatusCode.FAILED_PRECONDITION: errors.Conflict,
    grpc.StatusCode.RESOURCE_EXHAUSTED: errors.Busy,
    grpc.StatusCode.UNAVAILABLE: errors.Unavailable,
    grpc.StatusCode.OUT_OF_RANGE: errors.Resync,
    grpc.StatusCode.DEADLINE_EXCEEDED: errors.Timeout,
    grpc.StatusCode.UNIMPLEMENTED: errors.Unsupported,
}


def grpc_status(error: errors.RostraError) -> grpc.StatusCode:
    """Returns the status code of the error's class, or of its nearest base class in the table."""
    return next(_TABLE[kind][0] for kind in type(error).__mro__ if kind in _TABLE)


def http_status(error: errors.RostraError) -> int:
    """Returns the HTTP code of the error's class, or of its nearest base class in the table. Like Consul, it is 500 for most errors that
    the caller did not cause."""
    return next(_TABLE[kind][1] for kind in type(error).__mro__ if kind in _TABLE)


def detail_from_error(error: errors.RostraError) -> common_pb2.ErrorDetail:
    """Returns the data of the error as a protobuf message."""
    return common_pb2.ErrorDetail(
        kind=_kind_of(error),
        message=str(error),
        field=getattr(error, "field", ""),
        leader=getattr(error, "leader", ""),
        retry_after_ms=round(getattr(error, "retry_after_s", 0.0) * 1000),
        tried=getattr(error, "tried", ()),
    )


async def end_call(context: Any, code: grpc.StatusCode, text: str, trailers: Iterable[tuple[str, Any]]) -> None:
    """Aborts a call with a status that its client can receive, however long the text is."""
    is_own = getattr(context, "takes_long_errors", False) or any(
        key == "user-agent" and value.startswith(OWN_USER_AGENT) for key, value in context.invocation_metadata() or ()
    )
    text = _shortened(text, MAX_TEXT_BYTES)
    trailers = with_standard_details(code, text, (_shortened_trailer(*each, is_own=is_own) for each in trailers))
    try:
        await context.abort(code, text, _with_reason(code, text, trailers))
    except aio.AbortError as error:
        # gRPC keeps this error until the next garbage collection, and the frames that it passes through hold the request.
        asyncio.get_running_loop().call_soon(drop_tracebacks, error)
        raise


def with_standard_details(code: grpc.StatusCode, text: str, trailers: Iterable[tuple[str, Any]]) -> tuple[tuple[str, Any], ...]:
    """Returns the trailers of a failed call, with ``google.rpc.BadRequest`` or ``RetryInfo`` if their ``ErrorDetail`` has a field or a
    delay."""
    found, status = dict(trailers), Status(code=code.value[0], message=text)
    detail = _detail_in(found)
    if field := detail.request_field if detail.HasField("request_field") else detail.field:
        invalid = BadRequest(field_violations=[BadRequest.FieldViolation(field=field, description=text)])
        status.details.add(type_url="type.googleapis.com/google.rpc.BadRequest", value=invalid.SerializeToString())
    if detail.retry_after_ms:
        seconds, ms = divmod(detail.retry_after_ms, 1000)
        retry = RetryInfo(retry_delay=RetryInfo.Duration(seconds=seconds, nanos=ms * 1_000_000))
        status.details.add(type_url="type.googleapis.com/google.rpc.RetryInfo", value=retry.SerializeToString())
    if status.details:
        found[STANDARD_KEY] = status.SerializeToString()
    return tuple(found.items())


def error_from_detail(detail: common_pb2.ErrorDetail) -> errors.RostraError:
    """Returns the error that the message describes. An unknown kind becomes ``Unavailable`` with the same text."""
    match detail.kind:
        case "BadRequest" | "ConfigError" | "BadSnapshot":
            return errors.BadRequest(detail.message, field=detail.field)
        case "PermissionDenied" if detail.message == errors.UNKNOWN_TOKEN:
            return errors.UnknownToken()
        case "NotFound" if detail.message.endswith(errors.NO_TTL):
            return errors.NoTtl(detail.message)
        case "Busy" if errors.VIEW_LIMIT in detail.message:
            return errors.NoRoomForView(detail.message, retry_after_s=detail.retry_after_ms / 1000)
        case "Busy" if detail.message == errors.TRY_LATER:
            return errors.RateLimited(detail.message, retry_after_s=detail.retry_after_ms / 1000)
        case "Busy" if detail.message == errors.OVERLOADED:
            return errors.Overloaded()
        case "Busy":
            return errors.Busy(detail.message, retry_after_s=detail.retry_after_ms / 1000)
        case "Conflict":
            return errors.Conflict(detail.message, retry_after_s=detail.retry_after_ms / 1000)
        case "NotLeader":
            return errors.NotLeader(detail.leader)
        case "NoLeader":
            return errors.NoLeader(detail.message)
        case "NoServers":
            return errors.NoServers(detail.tried)
        case "PermissionDenied" | "NotFound" | "NoPath" | "NotReady" | "Refused" | "UnknownOutcome" | "Resync" | "Timeout" | "Unsupported":
            kind: type[errors.RostraError] = getattr(errors, detail.kind)
            return kind(detail.message)
        case _:
            return errors.Unavailable(detail.message)


def error_from_rpc(error: aio.AioRpcError) -> errors.RostraError:
    """Converts the error of a failed call to a ``RostraError``."""
    for key, value in error.trailing_metadata() or ():
        if key == DETAIL_KEY and isinstance(value, bytes):
            with contextlib.suppress(DecodeError):  # then the status code decides
                return error_from_detail(common_pb2.ErrorDetail.FromString(value))
    return _error_from_status(error.code(), error.details() or error.code().name)


def rpc_from_error(error: errors.RostraError) -> aio.AioRpcError:
    """Returns the ``AioRpcError`` that a client would get if a server failed the call with ``error``."""
    detail = aio.Metadata((DETAIL_KEY, detail_from_error(error).SerializeToString()))
    return aio.AioRpcError(grpc_status(error), aio.Metadata(), detail, str(error))


def drop_tracebacks(error: BaseException | None) -> None:
    """Releases the frames of an error and of its causes."""
    while error is not None and error.__traceback__ is not None:
        error.__traceback__ = None
        error = error.__cause__ or error.__context__


def was_not_started(error: aio.AioRpcError) -> bool:
    """Whether the call never reached a method: there was no connection, or it arrived while the listener was closing.

    gRPC cancels calls that arrive during the close. Calls that had started, and that the closing listener aborts, get ``UNAVAILABLE``.
    """
    return error.code() is grpc.StatusCode.CANCELLED or isinstance(error_from_rpc(error), errors.NotConnected)


def error_from_failure(failure: BaseException) -> BaseException:
    """Converts one of ``CALL_FAILURES`` to a ``RostraError``, unless the current task is being cancelled."""
    if isinstance(failure, aio.AioRpcError):
        return error_from_rpc(failure)
    if isinstance(failure, aio.UsageError):
        return errors.Unavailable("the connection to the server was closed")
    task = asyncio.current_task()
    if task is None or task.cancelling():
        return failure
    return errors.Unavailable("the connection to the server was closed during the call: connection reset")


def require_decoded[T](response: T | None) -> T:
    """Returns the response of a call. Raises ``Unavailable`` for None, which gRPC returns if it cannot decode the bytes."""
    if response is None:
        raise errors.Unavailable("cannot decode the response: the process at that address is not rostra, or is faulty")
    return response


def _with_reason(code: grpc.StatusCode, text: str, trailers: Iterable[tuple[str, Any]]) -> tuple[tuple[str, Any], ...]:
    """Adds ``google.rpc.ErrorInfo`` as a trailer, and as the standard detail if there is none yet. Applications may
    rely on ``BadRequest`` or ``RetryInfo`` being the only detail."""
    found = dict(trailers)
    if REASON_KEY not in found:
        found[REASON_KEY] = ErrorInfo(reason=reason_of(code, text, _detail_in(found).kind), domain=DOMAIN).SerializeToString()
    if STANDARD_KEY not in found:
        info = Status.Detail(type_url="type.googleapis.com/google.rpc.ErrorInfo", value=found[REASON_KEY])
        found[STANDARD_KEY] = Status(code=code.value[0], message=text, details=[info]).SerializeToString()
    return tuple(found.items())


def _detail_in(trailers: dict[str, Any]) -> common_pb2.ErrorDetail:
    """Returns the ``ErrorDetail`` in the trailers, or an empty one if it is missing or malformed."""
    try:
        return common_pb2.ErrorDetail.FromString(trailers.get(DETAIL_KEY, b""))
    except DecodeError:
        return common_pb2.ErrorDetail()


def _kind_of(error: errors.RostraError) -> str:
    """Returns the name of the nearest class that receivers know. ``BadSnapshot`` is matched by name, so that no backup code is imported."""
    return next(kind.__name__ for kind in type(error).__mro__ if kind in _KINDS or kind.__name__ == "BadSnapshot")


def _shortened_trailer(key: str, value: Any, *, is_own: bool) -> tuple[str, Any]:
    """Returns the trailer, with shorter texts if it is an ``ErrorDetail``."""
    if key != DETAIL_KEY:
        return key, value
    try:
        detail = common_pb2.ErrorDetail.FromString(value)
    except DecodeError:
        return key, value
    detail.message = _shortened(detail.message, MAX_OWN_TEXT_BYTES if is_own else MAX_TEXT_BYTES)
    detail.field = _shortened(detail.field, MAX_NAME_BYTES)  # it may contain a map key
    if not is_own:
        detail.tried[:] = [_shortened(address, MAX_NAME_BYTES) for address in detail.tried[:MAX_TRIED]]
    return key, detail.SerializeToString()


def _shortened(text: str, max_bytes: int) -> str:
    """Cuts out the middle of a text that is too long. The middle is usually a quoted value, and the reason follows it."""
    data, gap = text.encode(), b"[...]"
    if len(data) <= max_bytes:
        return text
    half = (max_bytes - len(gap)) // 2
    return (data[:half] + gap + data[-half:]).decode(errors="ignore")


def _error_from_status(code: grpc.StatusCode, details: str) -> errors.RostraError:
    """Returns the error for a status without an ``ErrorDetail``. Most such statuses come from gRPC itself, whose texts mean little to a
    user."""
    if (found := _NOT_REACHED.search(details)) is not None:
        return errors.NotConnected(found["where"], found["why"])
    kind = _FROM_STATUS.get(code, errors.Unavailable)
    match code:
        case grpc.StatusCode.DEADLINE_EXCEEDED:
            return kind(NO_RESPONSE)
        case grpc.StatusCode.UNAVAILABLE if "resol" in details:
            return errors.NotConnected("the server", f"its name cannot be resolved (gRPC: {details})")
        case grpc.StatusCode.UNAVAILABLE | grpc.StatusCode.CANCELLED:
            return kind(f"lost contact with the server during the call: connection reset (gRPC: {details})")
        case grpc.StatusCode.UNIMPLEMENTED:
            return kind(f"the server does not support this call; its configuration or version lacks the feature (gRPC: {details})")
        case _:
            return kind(f"the call to the server failed: {details}")
