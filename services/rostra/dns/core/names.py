"""Parses the labels under a domain into a *form*, a value that says which kind of name it is
(https://developer.hashicorp.com/consul/docs/services/discovery/dns-static-lookups).

From right to left, a name has an optional ``DC`` or ``DC.dc``, then a word for its kind, then labels that depend on the kind. A form says
nothing about existence; ``answers`` looks that up. Labels are in lower case. A name with a label that is not UTF-8 does not exist.
"""

from collections.abc import Callable, Mapping
from ipaddress import IPv4Address, IPv6Address
from typing import Final

from msgspec import Struct
from msgspec.structs import replace


class Apex(Struct, frozen=True):
    """The domain itself."""


class NameServer(Struct, frozen=True):
    """``ns``, the primary name server in the SOA record."""


class EmptyName(Struct, frozen=True):
    """A name that has names under it and no records of its own, such as ``service`` (RFC 8020)."""


class NodeName(Struct, frozen=True):
    """``NODE.node``. A node name with dots has several labels."""

    node: str


class ServiceName(Struct, frozen=True):
    """``[TAG.]SERVICE.service`` or ``_SERVICE._TAG[.service]``. Without a tag: all instances. A tag with dots has several labels.
    ``PORT.port`` may follow, and selects the instances that have a port of that name."""

    service: str
    tag: str = ""
    port: str = ""


class AddressName(Struct, frozen=True):
    """``HEX.addr``: the name contains the address."""

    address: IPv4Address | IPv6Address


class UnknownName(Struct, frozen=True):
    """A name that cannot exist here; ``reason`` is a text for people. It may exist in the other ``datacenter``, if that is set."""

    reason: str
    datacenter: str = ""


class QueryName(Struct, frozen=True):
    """``QUERY.query``, a prepared query by its name or ID. A name with dots has several labels."""

    query: str


type Form = Apex | NameServer | EmptyName | NodeName | ServiceName | AddressName | QueryName | UnknownName

_NOT_SERVED: Final = ("connect", "ingress", "virtual", "peer", "ns", "ap", "sg")
_EMPTY: Final = EmptyName()
_ANY_TAG: Final = "tcp"


def _node(words: tuple[str, ...]) -> Form:
    return NodeName(".".join(words)) if words else _EMPTY


def _service(words: tuple[str, ...]) -> Form:
    if len(words) == 2 and _is_underscored(words):
        return _rfc_2782(*words)
    return ServiceName(words[-1], ".".join(words[:-1])) if words else _EMPTY


def _address(words: tuple[str, ...]) -> Form:
    match words:
        case ():
            return _EMPTY
        case (digits,) if len(digits) in (8, 32) and all(digit in "0123456789abcdef" for digit in digits):
            packed = bytes.fromhex(digits)
            return AddressName(IPv4Address(packed) if len(packed) == 4 else IPv6Address(packed))
        case _:
            return UnknownName("addr requires 8 or 32 hexadecimal digits")


def _query(words: tuple[str, ...]) -> Form:
    """``_QUERY._tcp.query`` is the same query, as in later versions of Consul."""
    match words:
        case () | ("_tcp",):
            return _EMPTY
        case (query, "_tcp") if query.startswith("_"):
            return QueryName(query[1:])
        case _:
            return QueryName(".".join(words))


def _rfc_2782(service: str, tag: str) -> Form:
    """Reads the form of RFC 2782: ``_tcp`` means every instance, any other second label is a tag."""
    return ServiceName(service[1:], "" if tag[1:] == _ANY_TAG else tag[1:])


def _port(words: tuple[str, ...]) -> Form:
    """Parses the labels before ``port``: the name of a service, then the name of one of its ports."""
    form = _read_kind(words[:-1]) if len(words) > 1 else _EMPTY
    if isinstance(form, ServiceName) and not form.port:
        return replace(form, port=words[-1])
    return form if form is _EMPTY else UnknownName("port lookups require a service name")


KINDS: Final[Mapping[str, Callable[[tuple[str, ...]], Form]]] = {
    "node": _node, "service": _service, "addr": _address, "query": _query, "port": _port,
}  # fmt: skip
KEYWORDS: Final = frozenset({*KINDS, *_NOT_SERVED, "dc"})
"""The labels that have a meaning of their own at the end of a name."""


def datacenter_labels(datacenter: str) -> tuple[bytes, ...]:
    """Returns the labels that ``read_form`` reads as this datacenter."""
    name = datacenter.lower()
    return (name.encode(), b"dc") if name in KINDS else (name.encode(),)


def read_form(labels: tuple[bytes, ...], datacenter: str) -> Form:
    """Returns the form of a name in ``datacenter``. ``labels`` are the labels under the domain."""
    try:
        words = tuple(map(bytes.decode, labels))
    except UnicodeDecodeError:
        return UnknownName("invalid node or service name")
    if not words:
        return Apex()
    if words[-1] in KINDS or _is_underscored(words):
        return _read_kind(words)
    if words == ("ns",):
        return NameServer()
    if words[-1] == "dc" and not _is_in_datacenter_dc(words[:-1], datacenter):
        words = words[:-1]
    return _in_datacenter(words[:-1], words[-1], datacenter) if words else _EMPTY


def _is_in_datacenter_dc(words: tuple[str, ...], datacenter: str) -> bool:
    """Whether the label ``dc`` after ``words`` is itself the datacenter, as in ``web.service.dc``."""
    return _ends_with_kind(words) and words[-1] != datacenter.lower() and not _ends_with_kind(words[:-1])


def _ends_with_kind(words: tuple[str, ...]) -> bool:
    return bool(words) and (words[-1] in KINDS or (len(words) == 2 and _is_underscored(words)))


def _in_datacenter(words: tuple[str, ...], named: str, datacenter: str) -> Form:
    if words and words[-1] == "addr":
        # An address does not depend on the datacenter.
        return _read_kind(words)
    if named != datacenter.lower():
        reason = f"names under {named} are not supported" if named in _NOT_SERVED else "unknown lookup type or datacenter"
        return UnknownName(reason, named)
    if not words:
        return _EMPTY
    return _read_kind(words)


def _read_kind(words: tuple[str, ...]) -> Form:
    kind = KINDS.get(words[-1])
    if kind is not None:
        return kind(words[:-1])
    match words:
        case (service, tag) if _is_underscored(words):
            return _rfc_2782(service, tag)
        case (tag,) if tag.startswith("_"):
            return _EMPTY
        case _:
            return UnknownName(f"names under {words[-1]} are not supported")


def _is_underscored(words: tuple[str, ...]) -> bool:
    """Whether this is RFC 2782's form without the word ``service``: ``_SERVICE._TAG``, or ``_TAG`` alone, which a resolver with QNAME
    minimisation queries first (RFC 9156)."""
    return len(words) <= 2 and all(word.startswith("_") for word in words)


def read_reverse(labels: tuple[bytes, ...]) -> IPv4Address | IPv6Address | None:
    """Returns the address in a name under ``in-addr.arpa`` or ``ip6.arpa`` (RFC 1035 section 3.5, RFC 3596 section 2.5); None if the name
    is not a whole address."""
    digits = labels[-3::-1]
    if labels[-2:] == (b"in-addr", b"arpa") and len(digits) == 4:
        if all(digit.isdigit() and len(digit) <= 3 and int(digit) <= 255 for digit in digits):
            return IPv4Address(bytes(int(digit) for digit in digits))
    elif labels[-2:] == (b"ip6", b"arpa") and len(digits) == 32 and all(digit in _NIBBLES for digit in digits):
        return IPv6Address(bytes.fromhex(b"".join(digits).decode()))
    return None


_NIBBLES: Final = frozenset(bytes((digit,)) for digit in b"0123456789abcdef")
