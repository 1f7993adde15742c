"""All errors of rostra. An error carries data, not only text.

::

    RostraError
    ├── BadRequest            the input is invalid; ``field`` names the invalid part; nothing was changed
    │   └── ConfigError       invalid flags, keys or files: all problems, not only the first
    ├── PermissionDenied      the token of the request is unknown, or lacks the permission
    │   └── UnknownToken      the token does not exist, or has expired
    ├── NotFound              the named thing does not exist
    │   └── NoTtl             the check exists, but has no TTL
    ├── Conflict              the request contradicts the current state (a name taken, a store of another cluster)
    ├── Busy                  a bounded queue is full: try again after ``retry_after_s``
    │   ├── NoRoomForView     a view would exceed ``limits.max_view_bytes``
    │   ├── Overloaded        a write would wait too long; it was not applied
    │   └── RateLimited       a limit of requests is exceeded, and no other server can take the request
    ├── Unavailable           no response here or now; another server or a later attempt may succeed
    │   ├── NotLeader         this server is not the leader; ``leader`` names it, if known
    │   ├── NoLeader          no leader was found within the hold time; nothing was done
    │   │   └── NotServed     a leader may exist, but could not serve the request; the text says why
    │   │       └── ViewLate  a view is large, and has not caught up in time
    │   ├── NotConnected      no connection to ``where`` could be made; nothing was sent
    │   ├── NoServers         no server is known; ``tried`` lists the addresses
    │   ├── NoPath            no server of the datacenter can be reached from here
    │   ├── AddressTaken      another process already listens on the address
    │   ├── NotReady          this role is starting, stopping, or has not caught up yet
    │   │   └── ViewLoading   a view is large, and has not arrived in time
    │   ├── Refused           the log takes no writes until an operator acts; nothing was done
    │   └── UnknownOutcome    a write was sent, but its outcome was not known in time
    ├── Resync                a stream cannot resume: take a new snapshot
    ├── Timeout               the caller's deadline passed
    └── Unsupported           valid, but not supported by this version
        └── TooOld            a peer runs a release that this one refuses

The *hold time* is how long a request waits for a leader. Invalid bytes from a peer are not among these errors: they are counted and dropped
where they arrive. A broken invariant is an ``assert`` and terminates the process. ``rostra.common.rpc.status`` has the table that maps each
error to a gRPC status and an HTTP code.
"""

from collections.abc import Sequence

from rostra.hidden import without_credentials

FOR_CLIENTS = "rpc error getting client: "
"""The prefix of some error texts. It exists only because Consul's clients match it, and retry."""
UNKNOWN_TOKEN = "ACL not found"  # noqa: S105 (an error text)
VIEW_LIMIT = "limits.max_view_bytes"
"""The setting that ``NoRoomForView`` names."""
TRY_LATER = "rate limit exceeded at this server (limits.request_limits): try again later"
FORGOTTEN = "is no longer known"
"""The end of the error for a retried write that was already applied."""
OVERLOADED = f"{FOR_CLIENTS}too many writes are waiting; this one was not applied, try again later"
NO_TTL = "does not have associated TTL"
STILL_RECEIVING = "this agent is still receiving the response from its server: the result is large, or changes too often"


class RostraError(Exception):
    """The base class. ``str(error)`` is one line for a person, with the credentials of any URL hidden."""

    def __str__(self) -> str:
        return without_credentials(super().__str__())


class BadRequest(RostraError):
    """The caller's input is invalid. ``field`` names the invalid field as the caller spelled it."""

    def __init__(self, message: str, *, field: str = "") -> None:
        super().__init__(message)
        self.field = field


class ConfigError(BadRequest):
    """All problems in flags, environment and files. Each is one line that names the flag, variable or key."""

    def __init__(self, problems: Sequence[str]) -> None:
        super().__init__("\n".join(problems))
        self.problems = tuple(problems)


class PermissionDenied(RostraError):
    """The token of the request is unknown (``ACL not found``), or lacks the permission (``Permission denied``). Clients of Consul match
    these texts."""


class UnknownToken(PermissionDenied):
    """The token of the request does not exist, or has expired."""

    def __init__(self, message: str = UNKNOWN_TOKEN) -> None:
        super().__init__(message)


class NotFound(RostraError):
    """The thing that the caller named does not exist."""


class NoTtl(NotFound):
    """The check exists, but has no TTL. The text ends with ``NO_TTL``."""


class Conflict(RostraError):
    """The request conflicts with the current state. If the conflict expires at a known time, ``retry_after_s`` is the number of seconds
    until then."""

    def __init__(self, message: str, *, retry_after_s: float = 0.0) -> None:
        super().__init__(message)
        self.retry_after_s = retry_after_s


class Busy(RostraError):
    """A bounded queue is full."""

    def __init__(self, message: str, *, retry_after_s: float = 0.1) -> None:
        super().__init__(message)
        self.retry_after_s = retry_after_s


class NoRoomForView(Busy):
    """A view would exceed the limit in bytes. The text names ``VIEW_LIMIT``."""


class Overloaded(Busy):
    """A write would not finish within the hold time (``performance.rpc_hold_timeout``), and was not applied. Clients of Consul match the
    first words, and retry."""

    def __init__(self, message: str = OVERLOADED) -> None:
        super().__init__(message, retry_after_s=1.0)


class RateLimited(Busy):
    """A limit of requests is exceeded, and no other server can take the request. The text is ``TRY_LATER``."""


class Unavailable(RostraError):
    """This server cannot respond at the moment. Another server or a later attempt may succeed."""


class NotLeader(Unavailable):
    """This server is not the leader, and nothing was proposed. The caller may try ``leader`` (a node name), if it is known."""

    def __init__(self, leader: str = "") -> None:
        super().__init__(f"not the leader; the leader is {leader}" if leader else "not the leader")
        self.leader = leader


class NoLeader(Unavailable):
    """No leader was found within the hold time (``performance.rpc_hold_timeout``), and nothing was done. Clients of Consul match this text,
    and try again. Use it only if there is no leader, as far as this process can know."""

    def __init__(self, message: str = "No cluster leader") -> None:
        super().__init__(message)


class NotServed(NoLeader):
    """There may be a leader, but ``cause`` kept it from serving the request, and nothing was done. Clients of Consul match the first words
    of this text, and try again. Between processes it is a ``NoLeader`` with this text, which every version understands."""

    def __init__(self, cause: str) -> None:
        super().__init__(f"{FOR_CLIENTS}{cause}")


class ViewLate(NotServed):
    """A view is still being received, so it has not caught up in time."""

    def __init__(self) -> None:
        super().__init__(STILL_RECEIVING)


class NotConnected(Unavailable):
    """No connection to the address ``where`` could be made, so nothing was sent."""

    def __init__(self, where: str, why: str) -> None:
        super().__init__(f"{where} cannot be reached: {why}")
        self.where = where
        self.why = why


class NoServers(Unavailable):
    """No server is known. Clients of Consul match the first three words of this text."""

    def __init__(self, tried: Sequence[str] = ()) -> None:
        super().__init__("No known servers" + (f" (tried {', '.join(tried)})" if tried else ""))
        self.tried = tuple(tried)


class NoPath(Unavailable):
    """No live server of the datacenter is known. Clients of Consul match this text."""

    def __init__(self, message: str = "No path to datacenter") -> None:
        super().__init__(message)

    @classmethod
    def of_link(cls, name: str, reason: str) -> NoPath:
        """Returns the error for a *link*, a separate cluster that this one reads like a datacenter. ``reason`` completes the sentence "link
        NAME ..."."""
        return cls(f"No path to datacenter: link {name} {reason}")


class AddressTaken(Unavailable):
    """Another process already listens on the address."""


class NotReady(Unavailable):
    """The role is starting, stopping, or has not caught up yet."""


class ViewLoading(NotReady):
    """A view is still being received for the first time."""

    def __init__(self) -> None:
        super().__init__(STILL_RECEIVING)


class Refused(Unavailable):
    """The log's storage refuses the write, and nothing was done. It would refuse it for every server until an operator fixes the cause, so
    the write is not retried."""


class UnknownOutcome(Unavailable):
    """A write was sent, but its outcome was not known in time. It may or may not have been applied."""


class Resync(RostraError):
    """A stream cannot resume. The reader must take a new snapshot."""


class Timeout(RostraError):
    """The caller's deadline passed."""


class Unsupported(RostraError):
    """The request is valid, but this version does not support it."""


class TooOld(Unsupported):
    """A peer runs a release that this one does not work with."""
