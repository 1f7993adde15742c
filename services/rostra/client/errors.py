"""The client's exceptions, grouped by how an application can react::

ClientError
    NotReachable            no agent responded in time: try again later
        OutcomeUnknown      ... and the write may or may not have been applied
    Refused                 the agent returned an error: ``status`` and its text
        Forbidden           the token lacks a permission
        NotFound            the object does not exist
        Conflict            the key history does not reach back that far, or a rollback cannot continue
    BadAnswer               the response is not one of Consul's API, or too large
    BadSetting              an address, a file or an argument is invalid (also a ``ValueError``)
    LockTaken               another session held the lock for as long as the caller wanted to wait
    LockLost                the lock or the leadership was lost before it was released
"""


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
