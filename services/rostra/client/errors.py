"""What can go wrong, as a program can act on it::

ClientError
    NotReachable            no agent answered in time: try again later
        OutcomeUnknown      ... and the write may have been done, or not
    Refused                 the agent answered with an error: ``status`` and its text
        Forbidden           the token lacks a right
        NotFound            there is no such thing
        Conflict            the history of keys does not reach back so far, or a rollback cannot go on
    BadAnswer               the answer is not one of Consul's API, or too large
    BadSetting              an address, a file or an argument makes no sense (also a ``ValueError``)
    LockTaken               somebody else held the lock for as long as the caller wanted to wait
    LockLost                the lock or the leadership was lost before it was given back
"""

from __future__ import annotations


class ClientError(Exception):
    """All errors of this package."""


class NotReachable(ClientError):
    """No agent answered in time. Whatever can be repeated without harm has been tried again until then."""


class OutcomeUnknown(NotReachable):
    """A write was sent and no answer came: it may have been done, or not."""


class Refused(ClientError):
    """The agent answered with an error. ``status`` is that of HTTP."""

    def __init__(self, text: str, status: int = 500) -> None:
        super().__init__(text)
        self.status = status


class Forbidden(Refused):
    """The token lacks a right, or is unknown."""


class NotFound(Refused):
    """There is no such thing, or no healthy instance of the service."""


class Conflict(Refused):
    """The history of keys does not reach back so far, or a rollback cannot go on."""


class BadAnswer(ClientError):
    """The answer is not one of Consul's HTTP API, or too large."""


class BadSetting(ClientError, ValueError):
    """An address, a file or an argument makes no sense."""


class LockTaken(ClientError):
    """Somebody else held the lock for as long as the caller wanted to wait."""


class LockLost(ClientError):
    """The lock was lost before it was given back: another program may hold it."""
