"""Classifies failed calls to etcd, so that callers know whether the request may have been applied and whether to retry it.

Only some failures prove that etcd did nothing.
"""

from collections.abc import Mapping, Sequence
from enum import Enum, auto
from typing import Final

from grpc import aio

from rostra.errors import Unavailable, UnknownOutcome


class Declined(Unavailable):
    """etcd refused the request and did nothing. A retry fails in the same way until the cause is fixed."""


class OutOfSpace(UnknownOutcome):
    """The database has reached its quota. etcd rejects writes and new leases, but still serves reads, deletions and keep-alives.

    The error does not prove that nothing was written: etcd applies the requests that cross the quota, and returns the same error for them.
    The request is no longer in progress, though, so a read shows whether it was applied.
    """


class Forbidden(Declined):
    """The user may not do this, or user and password are wrong."""


class TooLarge(Declined):
    """The request exceeds ``--max-request-bytes`` of etcd."""


class Compacted(Declined):
    """The requested revision was removed by compaction. ``revision`` is the oldest one that can be read, or 0 if etcd did not report it."""

    def __init__(self, message: str, revision: int = 0) -> None:
        super().__init__(message)
        self.revision = revision


class FailureKind(Enum):
    """What a failure means for the request, and what to do next."""

    REFUSED = auto()
    """Nothing was done. Report the error to the caller."""
    NEEDS_LOGIN = auto()
    """Nothing was done, because the token is missing or no longer valid. Log in and retry."""
    NOT_DONE = auto()
    """Nothing was done, and the cause is temporary. Retry."""
    MAYBE_APPLIED = auto()
    """The request may have been applied, but is no longer in progress. Report the error to the caller."""
    MAYBE_PENDING = auto()
    """The request may have been applied, or may still be applied later. Retry if that is harmless."""


_ETCD_ERROR_PREFIX: Final = "etcdserver: "
"""The prefix of every error text from etcd. Other texts come from gRPC, which uses the same status codes."""
_LOGIN_ERRORS: Final = ("invalid auth token", "user name is empty", "revision of auth store is old")
_TEMPORARY_ERRORS: Final = ("too many requests", "no leader")
_NEVER_SENT: Final = "failed to connect to all addresses"
_TOO_LARGE: Final = "grpc: received message larger than max"
"""The error of etcd's gRPC server, which does not even read a request far above the limit. Our gRPC library uses a different text."""
_WRONG_LOGIN: Final = "authentication failed"
_FULL: Final = "space exceeded"
_REFUSALS: Final[Mapping[type[Declined], Sequence[str]]] = {
    Forbidden: ("permission denied", _WRONG_LOGIN, "user name"),
    TooLarge: ("request is too large", _TOO_LARGE),
    Compacted: ("has been compacted",),
    Declined: ("lease not found", "too many operations"),
}
"""The errors that etcd raises before it changes anything. No other etcd error proves that nothing was done."""


class Failure(Exception):
    """One failed attempt of a call to etcd."""

    def __init__(self, message: str, kind: FailureKind = FailureKind.MAYBE_PENDING) -> None:
        super().__init__(message)
        self.kind = kind

    @classmethod
    def from_rpc_error(cls, error: aio.AioRpcError) -> Failure:
        """Classifies a gRPC error. Unless the error proves otherwise, the request may have been applied."""
        text = error.details() or error.code().name
        if text.startswith(_TOO_LARGE):
            return cls(text, FailureKind.REFUSED)
        if not text.startswith(_ETCD_ERROR_PREFIX):
            return cls(text, FailureKind.NOT_DONE if text.startswith(_NEVER_SENT) else FailureKind.MAYBE_PENDING)
        return cls.from_etcd_text(text)

    @classmethod
    def from_etcd_text(cls, text: str) -> Failure:
        """Classifies an error text from etcd."""
        reason = text.rpartition(_ETCD_ERROR_PREFIX)[2]
        if reason in _LOGIN_ERRORS:
            return cls(reason, FailureKind.NEEDS_LOGIN)
        if reason in _TEMPORARY_ERRORS:
            return cls(reason, FailureKind.NOT_DONE)
        if _FULL in reason:
            return cls(reason, FailureKind.MAYBE_APPLIED)
        return cls(reason, FailureKind.MAYBE_PENDING if _refusal(reason) is None else FailureKind.REFUSED)

    @property
    def is_final(self) -> bool:
        """Whether etcd responded, and a retry would get the same error."""
        return self.kind in (FailureKind.REFUSED, FailureKind.MAYBE_APPLIED)

    @property
    def is_wrong_login(self) -> bool:
        """Whether etcd rejected the user name or the password."""
        return _WRONG_LOGIN in str(self)

    def error(self) -> Unavailable:
        """Returns the error to raise to the caller after a final failure."""
        kind = OutOfSpace if self.kind is FailureKind.MAYBE_APPLIED else _refusal(str(self)) or Declined
        return kind(f"etcd rejected the request: {self}")


def _refusal(reason: str) -> type[Declined] | None:
    return next((kind for kind, texts in _REFUSALS.items() if any(text in reason for text in texts)), None)
