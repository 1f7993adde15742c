"""What can go wrong, as a program can act on it::

ClientError
    NotReachable            no agent answered in time: try again later
        OutcomeUnknown      ... and the write may have been done, or not
    Refused                 the agent answered with an error: ``status`` and its text
        Forbidden           the token lacks a right
        NotFound            there is no such thing
        Conflict            the history of keys does not reach back so far, or a rollback cannot go on
    BadAnswer               the response is not one of Consul's API, or too large
    BadSetting              an address, a file or an argument makes no sense (also a ``ValueError``)
    LockTaken               somebody else held the lock for as long as the caller wanted to wait
    LockLost                the lock or the leadership was lost before it was given back
"""

from __future__ import annotations


class ClientError(Exception):
    """Base class for all errors in this package."""


class NotReachable(ClientError):
    """No agent responded in time. Requests that are safe to repeat were retried until the timeout."""


class OutcomeUnknown(NotReachable):
    """A write was sent but no response arrived. It may or may not have been applied."""


class Refused(ClientError):
    """The agent returned an error. ``status`` is the HTTP status code."""

    def __init__(self, text: str, status: int = 500) -> None:
        super().__init__(text)
        self.status = status


class Forbidden(Refused):
    """The token lacks a permission, or is unknown."""


class NotFound(Refused):
    """The object does not exist, or the service has no healthy instance."""


class Conflict(Refused):
    """The key history does not reach back that far, or a rollback cannot continue."""


class BadAnswer(ClientError):
    """The response is not a valid Consul HTTP API response, or is too large."""


class BadSetting(ClientError, ValueError):
    """An address, a file or an argument is invalid."""


class LockTaken(ClientError):
    """Another session held the lock until the wait timed out."""


class LockLost(ClientError):
    """The lock was lost before it was released: another process may hold it."""
