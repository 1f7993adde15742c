"""The input and output of the functions that resolve a name: a ``Question``, and an ``Answer`` whose record sets (RRsets) have not yet been
fitted into a message.

A record's *owner* is its DNS name, and its *body* is the rest of the packed record. The *qname* is the name in the question.
"""

import enum
import random

from msgspec import Struct

from rostra.dns.core.choices import NO_CHOICES, Choices, Distance
from rostra.dns.core.names import Form
from rostra.dns.core.query_results import PreparedQueryResults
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
    """The reason for an empty answer: a code for applications and a text for people."""

    code: ErrorCode
    text: str


class Target(Struct, frozen=True):
    """A name in our domains that a CNAME or an SRV record refers to."""

    labels: tuple[bytes, ...]
    qtype: int
    datacenter: str
    """The datacenter in the name, or else the agent's own, in lower case."""
    aliases: tuple[tuple[bytes, ...], ...]
    """The owners of the CNAMEs that have led to the name; none for the target of an SRV record."""
    ttl_of: bytes = b""
    """If set, the body of a record whose TTL is used for all records of the target."""


class Answer(Struct, frozen=True, gc=False):
    """The records of a response.

    The answer section contains ``answer`` first, in order, and then some or all of ``choices``, which are shuffled for each response.
    ``owner`` is the owner name of the choices; empty means the qname.
    """

    rcode: Rcode = Rcode.NOERROR
    authoritative: bool = True
    answer: tuple[Record, ...] = ()
    choices: Choices = NO_CHOICES
    distance: Distance | None = None
    """Sorts ``choices`` by distance, nearest first. None: random order."""
    owner: bytes = b""
    limit: int = 0
    """Maximum number of ``choices`` in the message, by configuration, or 0 for all. Records that this limit drops do not count as
    truncation."""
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
    """Whether it is unknown if the catalog has the name ``outside``. A recursor's response replaces such an answer only if it has
    records."""
    is_truncated: bool = False
    """Whether the recursor's response was truncated."""
    is_authentic: bool = False
    """Whether a recursor has verified the signatures of all records (RFC 4035 section 3.2.3)."""
    offers_recursion: bool = False
    """Sets RA (recursion available) even if this client may not use recursion."""
    is_cacheable: bool = True
    """Whether the answer may be reused while all of the views that it was built from are unchanged."""


class Question(Struct, frozen=True):
    """A name and a type to resolve, with the context that is needed for that. They come from the request, or from a record that refers to
    another name.

    ``zone`` is the served domain that contains the name. ``form`` is the parsed name: its kind (service, node and so on) and its parts. For
    a name outside of our domains, it is None and ``zone`` is the first domain.
    """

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
    query_results: PreparedQueryResults
    """The results of the prepared queries that have been executed for this question."""
    home: str
    """The agent's own datacenter, in lower case. The views are those of ``settings.datacenter``."""
    seed: float = 0.0
    """If not 0, seeds the random choice among CNAME targets. A query that is retried after waiting for a target's records must choose the
    same target again."""
