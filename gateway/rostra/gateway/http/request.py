"""A parsed request, and the parameters that all reads share.

https://developer.hashicorp.com/consul/api-docs/features/consistency and …/features/blocking
"""

import posixpath
import re
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Final, Self
from urllib.parse import parse_qs, unquote_to_bytes, urlencode

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.model.consistency import Consistency
from rostra.common.text.durations import parse_duration
from rostra.gateway.http.heads import BAD_ESCAPE, has_zero_weight
from rostra.gateway.http.response import HttpError
from rostra.views.access.callers import EVERYBODY, TokenPermissions

MAX_INDEX: Final = 2**64 - 1
MIN_WAIT_S: Final = 0.001
"""Servers get the wait time in milliseconds, and 0 means their default."""
_TRUE: Final = frozenset({"1", "t", "T", "TRUE", "true", "True"})
_FALSE: Final = frozenset({"0", "f", "F", "FALSE", "false", "False"})

READ_PARAMETERS: Final = ("dc", "stale", "consistent", "leader", "max_stale", "index", "wait", "pretty", "token")
"""Query parameters of every read of the catalog, health, keys and sessions."""
_OPTIONS: Final = frozenset({"wait", "index", "stale", "consistent", "cached", "max_stale"})
"""The parameters that ``read_options`` uses."""
_SAMENESS_GROUP: Final = ("sg", "sameness-group")
"""The documented name of this parameter, and the one that Go's client sends."""
_TENANCY_PARAMETERS: Final = frozenset({"partition", "peer", *_SAMENESS_GROUP})
_NOTE: Final = re.compile(r"(?:^|&)note=[^&]*")


class Parameters(frozenset[str]):
    """The parameter names in a query string, with their values. A name may occur several times, and has an empty value without ``=``.
    Raises 400 for an invalid percent-escape, except in the ``note`` of a heartbeat. It subclasses ``frozenset`` because each request tests
    about ten names for presence."""

    __slots__ = ("_values",)
    _values: Mapping[str, Sequence[str]]

    def __new__(cls, query: str = "") -> Self:
        if "%" in query and (bad := BAD_ESCAPE.search(_NOTE.sub("", query).encode("latin-1"))):
            raise HttpError(400, f'Bad request: invalid URL escape "{bad[0].decode("latin-1")}" in the query')
        values = _split(query)
        parameters = super().__new__(cls, values)
        parameters._values = values
        return parameters

    def get(self, name: str, default: str = "") -> str:
        """Returns the first value of a name."""
        values = self._values.get(name)
        return values[0] if values else default

    def all(self, name: str) -> Sequence[str]:
        """Returns all values of a name, in order."""
        return self._values.get(name, ())

    def encoded(self) -> str:
        """Returns all parameters in order of name, encoded as Consul shows them."""
        return urlencode(sorted(self._values.items()), doseq=True)


def _split(query: str) -> Mapping[str, Sequence[str]]:
    """Parses a query string. ``parse_qs`` takes several times as long, so it is used only if there are escapes."""
    if "%" in query or "+" in query:
        return parse_qs(query, keep_blank_values=True)
    values: dict[str, list[str]] = {}
    for pair in query.split("&"):
        if pair:
            name, _, value = pair.partition("=")
            values.setdefault(name, []).append(value)
    return values


NO_PARAMETERS: Final = Parameters()


class Request(Struct, frozen=True):
    """One request. ``tail`` is the rest of the path after the prefix of the route, percent-decoded. ``raw_path`` is the path as the client
    wrote it. Header names are in lower case. For a route that streams its body, ``stream`` yields the body and ``body`` is empty.
    ``secret`` is the token that the request acts for, and ``permissions`` what it may do."""

    method: str = "GET"
    path: str = ""
    tail: str = ""
    parameters: Parameters = NO_PARAMETERS
    headers: Mapping[str, str] = {}
    body: bytes = b""
    client: str = ""
    raw_path: bytes = b""
    stream: AsyncIterator[bytes] | None = None
    secret: str = ""
    permissions: TokenPermissions = EVERYBODY

    def with_token(self, secret: str, permissions: TokenPermissions) -> Request:
        """Returns a copy of the request with its token and that token's permissions."""
        return replace(self, secret=secret, permissions=permissions)


def clean_path(raw_path: bytes) -> bytes:
    """Removes empty, ``.`` and ``..`` segments. A slash at the end stays.

    It works on the path before it is decoded, because escaped characters belong to a name. Consul decodes first, and so has no URL for a
    service called ``/lead`` or ``a//b``.
    """
    if b"//" not in raw_path and b"/." not in raw_path:
        return raw_path
    clean = posixpath.normpath(b"/" + raw_path.lstrip(b"/"))
    return clean + b"/" if raw_path.endswith(b"/") and clean != b"/" else clean


def accepted_types(headers: Mapping[str, str]) -> Sequence[str]:
    """Returns the acceptable media types in ``Accept``, in their order, with parameters and without spaces."""
    return ["".join(each.split()).lower() for each in headers.get("accept", "").split(",") if not has_zero_weight(each)]


def prefers_text(headers: Mapping[str, str]) -> bool:
    """Whether ``Accept`` names plain text first. Clients that want JSON often name it as a later choice."""
    return next(iter(accepted_types(headers)), "").partition(";")[0] == "text/plain"


def decode_path(raw: bytes) -> str:
    """Decodes the percent-encoding of a path once. ``%2F`` becomes a slash like any other, as in Consul."""
    return unquote_to_bytes(raw).decode(errors="replace") if b"%" in raw else raw.decode(errors="replace")


class ReadOptions(Struct, frozen=True):
    """Consistency and blocking of a read. With ``index`` 0 it does not block. A stale read with ``max_stale_s`` above 0 becomes a
    default read when the last contact with a leader is older."""

    consistency: Consistency
    cached: bool
    index: int
    wait_s: float
    max_stale_s: float = 0.0


def read_options(parameters: Parameters, *, default_wait_s: float, max_wait_s: float) -> ReadOptions:
    """Parses the parameters that all reads share. Raises 400 with Consul's text for contradictory or invalid ones."""
    if parameters.isdisjoint(_OPTIONS):
        return ReadOptions(Consistency.DEFAULT, False, 0, min(default_wait_s, max_wait_s))
    wait_s, index = _wait(parameters), _index(parameters)
    stale, consistent, cached = ("stale" in parameters, "consistent" in parameters, "cached" in parameters)
    if stale and consistent:
        raise HttpError(400, "Cannot specify ?stale with ?consistent, conflicting semantics.")
    if cached and consistent:
        raise HttpError(400, "Cannot specify ?cached with ?consistent, conflicting semantics.")
    _max_stale(parameters)
    consistency = Consistency.STALE if stale else Consistency.CONSISTENT if consistent else Consistency.DEFAULT
    return ReadOptions(consistency, cached, index, min(max(wait_s, MIN_WAIT_S) if wait_s > 0 else default_wait_s, max_wait_s))


def check_read_parameters(request: Request) -> None:
    """Refuses contradictory or invalid parameters of a read that does not use them."""
    if request.parameters:
        read_options(request.parameters, default_wait_s=0.0, max_wait_s=0.0)


def _wait(parameters: Parameters) -> float:
    text = parameters.get("wait")
    try:
        return parse_duration(text) if text else 0.0
    except ValueError:
        raise HttpError(400, "Invalid wait time") from None


def _index(parameters: Parameters) -> int:
    text = parameters.get("index")
    index = parse_index(text) if text else 0
    if index is None:
        raise HttpError(400, "Invalid index")
    return index


def parse_index(text: str) -> int | None:
    """Parses a log index in decimal digits, at most 2^64-1. Returns None for any other text."""
    digits = text.lstrip("0") or text[:1]
    if not (digits.isascii() and digits.isdigit() and len(digits) <= len(str(MAX_INDEX))):
        return None
    index = int(digits)
    return index if index <= MAX_INDEX else None


def _max_stale(parameters: Parameters) -> float:
    text = parameters.get("max_stale")
    try:
        return parse_duration(text) if text else 0.0
    except ValueError:
        raise HttpError(400, f'Invalid max_stale value "{text}"') from None


def with_max_stale(options: ReadOptions, parameters: Parameters, default_s: float) -> ReadOptions:
    """Applies ``?max_stale``, or else ``default_s`` if the request names no consistency."""
    if options.consistency is Consistency.CONSISTENT or options.cached or "leader" in parameters:
        return options
    limit_s = _max_stale(parameters) if "max_stale" in parameters or "stale" in parameters else default_s
    return replace(options, consistency=Consistency.STALE, max_stale_s=limit_s) if limit_s > 0 else options


def optional_flag(parameters: Parameters, name: str) -> bool:
    """Whether a flag like ``?passing`` is set; without a value it is. Raises 400 for a value that means neither true nor false."""
    if name not in parameters:
        return False
    text = parameters.get(name)
    if text and text not in _TRUE | _FALSE:
        raise HttpError(400, f"Invalid value for ?{name}")
    return not text or text in _TRUE


_PARTITION: Final = '"{}" - Partitions are a Consul Enterprise feature'


def check_partition(request: Request) -> None:
    """Refuses a request for another partition or a peered cluster, because the nodes and services of this cluster would be a wrong
    response."""
    if request.headers.get("x-consul-partition", "") not in ("", "default"):
        raise HttpError(400, f"Bad request: Invalid header: {_PARTITION.format('X-Consul-Partition')}")
    if request.parameters.isdisjoint(_TENANCY_PARAMETERS):
        return
    if request.parameters.get("partition") not in ("", "default"):
        raise HttpError(400, f"Bad request: Invalid query parameter: {_PARTITION.format('partition')}")
    for name in _SAMENESS_GROUP:
        if request.parameters.get(name):
            raise HttpError(400, f'Bad request: Invalid query parameter: "{name}" - Sameness groups are a Consul Enterprise feature')
    if request.parameters.get("peer"):
        raise HttpError(400, 'Bad request: Invalid query parameter: "peer" - rostra does not support cluster peering')


def check_namespace(request: Request) -> None:
    """Refuses a request for another namespace, with Consul's text. There is only one namespace, and it must not be read or written
    instead."""
    if request.headers.get("x-consul-namespace"):
        raise HttpError(400, 'Bad request: Invalid header: "X-Consul-Namespace" - Namespaces are a Consul Enterprise feature')
    if "ns" in request.parameters and request.parameters.get("ns"):
        raise HttpError(400, 'Bad request: Invalid query parameter: "ns" - Namespaces are a Consul Enterprise feature')


def required_flag(parameters: Parameters, name: str) -> bool:
    """Returns the value of a required flag, like ``enable`` of maintenance."""
    if name not in parameters:
        raise HttpError(400, f"Missing value for {name}")
    text = parameters.get(name)
    if text not in _TRUE | _FALSE:
        raise HttpError(400, f'Invalid value for {name}: "{text}"')
    return text in _TRUE


def is_set(parameters: Parameters, name: str) -> bool:
    """Whether a flag is set: with any value that does not mean false, or without a value."""
    return name in parameters and parameters.get(name) not in _FALSE


def node_meta(parameters: Parameters) -> tuple[tuple[str, str], ...]:
    """Returns the pairs of ``node-meta=KEY:VALUE``, which may be repeated. A node must match all of them. As in Consul, the last value
    of a key counts."""
    pairs = (text.partition(":") for text in parameters.all("node-meta"))
    return tuple({key: value for key, _, value in pairs}.items())
