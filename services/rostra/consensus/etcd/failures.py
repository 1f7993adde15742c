"""What a failed call to etcd says about its request. Only some failures prove that nothing was done."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from enum import Enum, auto
from typing import Final

from grpc import aio

from rostra.errors import Unavailable, UnknownOutcome


class Declined(Unavailable):
    """etcd refused the request and did nothing. It will say the same again until somebody changes the cause."""


class OutOfSpace(UnknownOutcome):
    """The database has reached its quota. etcd takes no writes and no new leases, but reads, deletions and keep-alives.

    This is no refusal: etcd carries out the requests that cross the quota, and answers them with the same error. The request is over,
    though, so a read shows what it did."""


class Forbidden(Declined):
    """The user may not do this, or user and password are wrong."""


class TooLarge(Declined):
    """The request exceeds ``--max-request-bytes`` of etcd."""


class Compacted(Declined):
    """The revision that was asked for is forgotten. ``revision`` is the oldest that can be read; 0 if etcd did not say."""

    def __init__(self, message: str, revision: int = 0) -> None:
        super().__init__(message)
        self.revision = revision


class Finding(Enum):
    """What to do after a failure."""

    REFUSED = auto()
    """Nothing was done. Tell the caller."""
    LOGIN = auto()
    """Nothing was done, because the token is missing or no longer valid. Log in and repeat."""
    NOT_DONE = auto()
    """Nothing was done, for a reason that passes. Repeat."""
    OVER = auto()
    """The request may have been carried out, but will not be later. Tell the caller."""
    OPEN = auto()
    """The request may have been carried out, or may still be. Repeat, if that is harmless."""


_RESPONSE: Final = "etcdserver: "
"""Every error text of etcd begins like this. Other texts are gRPC's, also with the same codes."""
_LOGIN: Final = ("invalid auth token", "user name is empty", "revision of auth store is old")
_PASSING: Final = ("too many requests", "no leader")
_NEVER_SENT: Final = "failed to connect to all addresses"
_TOO_LARGE: Final = "grpc: received message larger than max"
"""From etcd's gRPC, which reads no request far above the limit. Ours words it differently."""
_WRONG_LOGIN: Final = "authentication failed"
_FULL: Final = "space exceeded"
_REFUSALS: Final[Mapping[type[Declined], Sequence[str]]] = {
    Forbidden: ("permission denied", _WRONG_LOGIN, "user name"),
    TooLarge: ("request is too large", _TOO_LARGE),
    Compacted: ("has been compacted",),
    Declined: ("lease not found", "too many operations"),
}
"""What etcd checks before it changes anything. No other error of it proves that."""


class Failure(Exception):
    """One attempt failed."""

    def __init__(self, message: str, finding: Finding = Finding.OPEN) -> None:
        super().__init__(message)
        self.finding = finding

    @classmethod
    def of(cls, error: aio.AioRpcError) -> Failure:
        """The failure that gRPC reports. In doubt, the request may have been carried out."""
        text = error.details() or error.code().name
        if text.startswith(_TOO_LARGE):
            return cls(text, Finding.REFUSED)
        if not text.startswith(_RESPONSE):
            return cls(text, Finding.NOT_DONE if text.startswith(_NEVER_SENT) else Finding.OPEN)
        return cls.told(text)

    @classmethod
    def told(cls, text: str) -> Failure:
        """The failure for an error text of etcd."""
        reason = text.rpartition(_RESPONSE)[2]
        if reason in _LOGIN:
            return cls(reason, Finding.LOGIN)
        if reason in _PASSING:
            return cls(reason, Finding.NOT_DONE)
        if _FULL in reason:
            return cls(reason, Finding.OVER)
        return cls(reason, Finding.OPEN if _refusal(reason) is None else Finding.REFUSED)

    @property
    def is_final(self) -> bool:
        """Whether etcd has answered, and a repetition would get the same response."""
        return self.finding in (Finding.REFUSED, Finding.OVER)

    @property
    def is_wrong_login(self) -> bool:
        """Whether etcd does not know the user with this password."""
        return _WRONG_LOGIN in str(self)

    def error(self) -> Unavailable:
        """The error for the caller, after a final failure."""
        kind = OutOfSpace if self.finding is Finding.OVER else _refusal(str(self)) or Declined
        return kind(f"etcd refuses: {self}")


def _refusal(reason: str) -> type[Declined] | None:
    return next((kind for kind, texts in _REFUSALS.items() if any(text in reason for text in texts)), None)
