"""What one key does, by the documentation of Consul's key/value store: values, compare-and-set, and a lock held by a session."""

import enum
import math
from dataclasses import dataclass
from typing import NamedTuple


class Kind(enum.Enum):
    """What a call was."""

    READ = "read"
    PUT = "put"
    CAS = "cas"
    DELETE = "delete"
    DELETE_CAS = "delete by compare-and-set"
    ACQUIRE = "acquire"
    RELEASE = "release"
    END = "end of session"


class Key(NamedTuple):
    """What a key holds. ``value`` is None if it does not exist. ``ended`` are sessions that never hold it again."""

    value: str | None = None
    session: str = ""
    ended: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class Call:
    """One request about a key, in seconds of one clock. ``ended`` is infinite if its outcome is unknown.

    ``value`` is what it writes, or what a read saw; no two calls write the same one, so a value stands for a ModifyIndex. ``expected``
    is the value that a compare-and-set wants to replace (None: there must be no such key). ``session`` is the one that acquires, releases
    or ends, or the holder that a read saw. ``done`` is the response: true or false.
    """

    kind: Kind
    key: str
    agent: str
    began: float
    ended: float
    value: str | None = None
    expected: str | None = None
    session: str = ""
    done: bool = True

    @property
    def is_certain(self) -> bool:
        return math.isfinite(self.ended)


def step(key: Key, call: Call) -> Key | None:
    """The key after this call, or None if the call cannot have had its response."""
    match call.kind:
        case Kind.READ:
            return key if (key.value, key.session) == (call.value, call.session) else None
        case Kind.PUT:  # also while another holds the lock, which is advisory
            return key._replace(value=call.value)
        case Kind.DELETE:
            return Key(ended=key.ended)
        case Kind.END:
            return Key(key.value, "" if key.session == call.session else key.session, key.ended | {call.session})
        case Kind.CAS:
            done, after = key.value == call.expected, key._replace(value=call.value)
        case Kind.DELETE_CAS:  # a key that is gone already is a success
            done, after = key.value in (call.expected, None), Key(ended=key.ended)
        case Kind.ACQUIRE:
            done = key.session in ("", call.session) and call.session not in key.ended
            after = key._replace(value=call.value, session=call.session)
        case Kind.RELEASE:
            done, after = key.session == call.session, key._replace(value=call.value, session="")
    if done is not call.done:
        return None
    return after if done else key
