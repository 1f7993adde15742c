"""Input and output of an answerer: a ``Question``, and an ``Answer`` of RRsets that are not yet fitted into a message."""

from __future__ import annotations

import enum
import random

from msgspec import Struct

from rostra.dns.core.choices import NO_CHOICES, Choices, Distance
from rostra.dns.core.found_queries import FoundQueries
from rostra.dns.core.names import Form
from rostra.dns.core.records import Record
from rostra.dns.core.settings import DnsSettings
from rostra.dns.core.view_reader import ViewReader
from rostra.dns.core.wire import Rcode
from rostra.dns.core.zone import Zone


class ErrorCode(enum.IntEnum):
    """The extended errors (RFC 8914 section 4) that this server sends."""

    OTHER = 0
    STALE_ANSWER = 3
    NOT_READY = 14
    PROHIBITED = 18
    STALE_NXDOMAIN = 19
    NOT_AUTHORITATIVE = 20
    NOT_SUPPORTED = 21
    NO_REACHABLE_AUTHORITY = 22


class ExtendedError(Struct, frozen=True):
    """The reason for an empty answer: a code for programs and a text for people."""

    code: ErrorCode
    text: str


class Target(Struct, frozen=True):
    """A name in our domains that a CNAME or an SRV record refers to."""

    labels: tuple[bytes, ...]
    qtype: int
    datacenter: str
    """In lower case: the one that the name includes, or else the agent's own."""
    aliases: int
    """The number of CNAMEs that have led to the name; 0 for the target of an SRV record."""
    ttl_of: bytes = b""
    """The body of the record whose TTL replaces those of the target's records, if any."""


class Answer(Struct, frozen=True, gc=False):
    """RRsets. The answer section has ``answer`` first, in order, then some or all of ``choices``. ``owner`` owns the choices (empty: the
    qname)."""

    rcode: Rcode = Rcode.NOERROR
    authoritative: bool = True
    answer: tuple[Record, ...] = ()
    choices: Choices = NO_CHOICES
    distance: Distance | None = None
    """Sorts ``choices`` by distance, nearest first. None: random order."""
    owner: bytes = b""
    limit: int = 0
    """Maximum number of ``choices`` in the message, by policy; 0: all. Records that this limit drops do not count as truncation."""
    authority: tuple[Record, ...] = ()
    additional: tuple[Record, ...] = ()
    error: ExtendedError | None = None
    alias: tuple[bytes, ...] | None = None
    """Target of the last CNAME in ``answer``, if it has yet to be followed."""
    targets: tuple[tuple[bytes, ...], ...] = ()
    """SRV targets that may be in our domains and whose addresses have yet to be added."""
    remote: tuple[Target, ...] = ()
    """Targets whose records have yet to be added from the views of another datacenter."""
    outside: tuple[bytes, ...] | None = None
    """The name outside of our domains that a recursor has yet to resolve, if there is one."""
    is_undecided: bool = False
    """Whether the catalog may have the name ``outside``. Only a recursor's response with records replaces such an answer."""
    is_cut: bool = False
    """Whether the recursor's response was truncated."""
    is_authentic: bool = False
    """Whether a recursor has verified the signatures of all records (RFC 4035 section 3.2.3)."""
    offers_recursion: bool = False
    """Sets RA (recursion available) even if this client may not use recursion."""
    is_cacheable: bool = True
    """Whether the answer may be reused while all of its dependencies are current."""


class Question(Struct, frozen=True):
    """Input of an answerer: a name and a type, which are those of the request or of a name that its answer refers to. For a name outside
    of our domains, ``form`` is None and ``zone`` is the first domain."""

    labels: tuple[bytes, ...]
    qtype: int
    zone: Zone
    form: Form | None
    settings: DnsSettings
    zones: tuple[Zone, ...]
    source: random.Random
    view_reader: ViewReader
    distance: Distance | None
    """Distance to a node, if the nearest instances come first."""
    found: FoundQueries
    """What the prepared queries found that this question needs."""
    home: str
    """The agent's own datacenter, in lower case. The views are those of ``settings.datacenter``."""
    seed: float = 0.0
    """Unless 0, it decides among aliases. A query that waits for the records of a target must choose the same target again."""
