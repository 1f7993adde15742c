"""Checks one value and converts it to the type in ``Settings``: from text (flags, variables) or from a document (JSON, HCL).

Documents are strict, as in Consul: ``"3"`` is not a number there. All functions raise ``ValueError`` with the error and the correct form;
the caller adds the source of the value.

A ``Key`` is the setting's row in the settings table. Its ``kind`` is the type of the value, and ``zero``, if set, is the value that 0 and
negative values stand for. ``Kind.TARGETS`` are addresses of other roles: ``host[:port]`` or ``unix:PATH``.
"""

import base64
import ipaddress
import json
import re
import socket
from collections.abc import Callable, Iterable
from typing import Any

from rostra.common.model.addresses import without_node_name
from rostra.common.model.secret import is_secret
from rostra.common.net.listening import PATH_MAX, UNIX
from rostra.common.programs.look_ups import is_look_up, read_look_up
from rostra.common.text.durations import format_duration, parse_duration
from rostra.config.key import Key, Kind, Value
from rostra.hidden import shown_url, without_credentials

ALL_ROLES = ("gossip", "consensus", "catalog", "dns", "gateway", "local")
_TRUE, _FALSE = frozenset({"1", "t", "T", "true", "TRUE", "True"}), frozenset({"0", "f", "F", "false", "FALSE", "False"})
_HOST = re.compile(r"(?:[A-Za-z0-9_](?:[A-Za-z0-9_.-]*[A-Za-z0-9_.])?)")
_SHOWN_MAX = 80
GOSSIP_KEY_SIZES = (16, 24, 32)


def shown(value: object) -> str:
    """Returns a value in quotes for a message: short, on one line."""
    if value is None or isinstance(value, bool):
        return {None: "null", True: "true", False: "false"}[value]
    text = shown_url(text) if "@" in (text := str(value)) and ":" in text.partition("@")[0] else without_credentials(text)
    text = text if len(text) <= _SHOWN_MAX else text[:_SHOWN_MAX] + "..."
    return '"' + "".join(map(_shown_character, text)) + '"' if isinstance(value, str) else text


def _shown_character(character: str) -> str:
    """Returns printable characters of all languages unchanged, and others, such as control characters, as an escape."""
    if character in '"\\':
        return f"\\{character}"
    return character if character.isprintable() else character.encode("unicode_escape").decode()


def described(value: object, expected: str = "a table") -> str:
    """Describes a value of a document for a message: a table or a list by its type, a scalar by its value. A string in place of a table or
    a list is not quoted, because it may be a secret that belongs inside it."""
    match value:
        case str() if expected.startswith(("a table", "a list")):
            return "a string"
        case dict():
            return "a table"
        case list():
            return "a list"
        case _:
            return shown(value)


def is_template(text: str) -> bool:
    """Whether an address is a go-sockaddr template, which must be expanded with the addresses of this machine."""
    return "{{" in text


def address_family(text: str) -> socket.AddressFamily | None:
    """Returns the family of an IP address; None if ``text`` is not an IP address."""
    for family in (socket.AF_INET, socket.AF_INET6):
        try:
            socket.inet_pton(family, text)
        except OSError, ValueError:
            continue
        return family
    return None


def from_text(key: Key, text: str) -> Value:
    """Converts the value of a flag. A flag that may be repeated gives a list with one item."""
    match key.kind:
        case Kind.BOOL:
            if text in _TRUE or text in _FALSE:
                return text in _TRUE
            raise ValueError(f"invalid value {shown(text)}: must be true or false")
        case Kind.INT | Kind.PORT:
            return _check(key, _number(text, int, "an integer"))
        case Kind.FLOAT:
            return _check(key, _number(text, float, "a number"))
        case Kind.HOSTS if key.path == "servers":
            return list_from_text(key, text)
        case Kind.STRINGS | Kind.HOSTS | Kind.NETWORKS:
            return _check(key, [text])
        case Kind.ROLES | Kind.TARGETS:
            return _check(key, [part.strip() for part in text.split(",") if part.strip()])
        case Kind.MAP:
            name, colon, value = text.partition(":")
            if not colon:
                raise ValueError(f"invalid value {shown(text)}: must be key:value")
            return {name: value}
        case _:
            return _check(key, text)


def list_from_text(key: Key, text: str) -> Value:
    """Converts the value of a variable. Unlike in ``from_text``, lists and maps are complete, with commas between their items."""
    parts = [part.strip() for part in text.split(",") if part.strip()]
    # an exec= or provider= entry takes the rest, with its commas
    if key.kind is Kind.HOSTS and (found := re.search(r"(^|,)\s*[\w.-]+\s*=", text)):
        parts = [*text[: found.start()].split(","), text[found.end(1) :]]
    if key.kind in (Kind.STRINGS, Kind.HOSTS, Kind.NETWORKS):
        return _check(key, parts)
    if key.kind is Kind.MAP:
        return {name: value for part in parts for name, value in from_text(key, part).items()}
    return from_text(key, text)


def from_document(key: Key, value: Any) -> Value:
    """Converts a value from JSON or HCL: str, int, float, bool, None, list or dict."""
    kind = key.kind
    _expect_unicode(value)
    if kind in (Kind.TABLE, Kind.MAP, Kind.DURATIONS) and isinstance(value, list) and all(isinstance(item, dict) for item in value):
        value = {name: inner for item in value for name, inner in item.items()}  # HCL-to-JSON converters write blocks that way
    if kind is Kind.LIST and isinstance(value, dict):
        value = [value] if value else []  # a block is an entry of the list
    if kind in (Kind.INT, Kind.PORT) and isinstance(value, float) and value.is_integer():
        value = int(value)  # some tools have only one number type and write 80.0
    if key.path.endswith(".tls_ecdh_curves") and isinstance(value, list):
        value = ",".join(map(str, value))
    if kind is Kind.TABLE:
        return _expect(value, isinstance(value, dict), "a table")
    if kind is Kind.LIST:
        return _expect(value, isinstance(value, list), "a list")
    if kind in (Kind.MAP, Kind.DURATIONS):
        _expect_strings(_expect(value, isinstance(value, dict), "a table of strings").items())
        return {name: _duration(item) if kind is Kind.DURATIONS else item for name, item in value.items()}
    if kind is Kind.BOOL:
        return _expect(value, isinstance(value, bool), "true or false")
    if kind in (Kind.INT, Kind.PORT):
        return _check(key, _expect(value, isinstance(value, int) and not isinstance(value, bool), "an integer"))
    if kind is Kind.FLOAT:
        return _check(key, float(_expect(value, isinstance(value, int | float) and not isinstance(value, bool), "a number")))
    if kind in (Kind.STRINGS, Kind.HOSTS, Kind.NETWORKS):
        _expect_strings(enumerate(_expect(value, isinstance(value, list), "a list of strings"), start=1))
        return _check(key, value)
    if kind in (Kind.ROLES, Kind.TARGETS) and isinstance(value, list):
        _expect_strings(enumerate(value, start=1))
        return _check(key, value)
    return from_text(key, _expect(value, isinstance(value, str), "a string"))


def render(key: Key, value: Value) -> str:
    """Returns the text that ``from_text`` converts back to ``value``, for help texts and for flags."""
    match key.kind:
        case Kind.BOOL:
            return "true" if value else "false"
        case Kind.DURATION:
            return format_duration(value)
        case Kind.ADDRESSES:
            return " ".join(value)
        case Kind.STRINGS | Kind.HOSTS | Kind.NETWORKS | Kind.ROLES | Kind.TARGETS:
            return ",".join(value)
        case Kind.MAP:
            return ",".join(f"{name}:{item}" for name, item in value.items())
        case Kind.DURATIONS:
            return ",".join(f"{name}:{format_duration(item)}" for name, item in value.items())
        case _:
            return str(value)


def _expect(value: Any, holds: bool, what: str) -> Any:
    if holds:
        return value
    raise ValueError(f"expected {what}, not {described(value, what)}")


def _expect_unicode(value: Any) -> None:
    """Raises ``ValueError`` if a string in the value cannot be passed to a program. The undecodable bytes of a flag can."""
    try:
        json.dumps(value, ensure_ascii=False).encode("utf-8", "surrogateescape")
    except UnicodeEncodeError:
        raise ValueError("contains the escape of a surrogate, which is not a character: write the character itself") from None


def _expect_strings(items: Iterable[tuple[object, object]]) -> None:
    """Raises ``ValueError`` unless every value is a string. ``items`` are the entries of a table, or the numbered items of a list."""
    for label, item in items:
        if not isinstance(item, str):
            quotes = "" if isinstance(item, dict | list) else f': write "{shown(item)}"'
            name = shown(label) if isinstance(label, str) else f"item {label}"
            raise ValueError(f"{name}: expected a string, not {described(item)}{quotes}")


def _number(text: str, kind: Callable[[str], Any], what: str) -> Any:
    try:
        return kind(text) if re.fullmatch(r"[-+]?\d{1,18}(\.\d+)?", text) else kind("?")
    except ValueError:
        raise ValueError(f"{shown(text)} is not {what}") from None


def _check(key: Key, value: Any) -> Value:
    """Returns the value in its final form. Raises ``ValueError`` if this kind of setting cannot have it."""
    match key.kind:
        case Kind.INT | Kind.FLOAT:
            return key.zero if key.zero is not None and value <= 0 else _in_range(key, value)
        case Kind.PORT:
            lowest = -1 if key.minimum is None else 1
            if value <= 0 and lowest < 0:
                return -1  # as in Consul, each of these switches the port off
            if not (lowest <= value <= 65535):
                raise ValueError(f"{value} is not a valid port: must be 1 to 65535" + (", or -1 to disable it" if lowest < 0 else ""))
            return value
        case Kind.DURATION:
            if key.zero is not None and (not value or parse_duration(value) <= 0):
                return key.zero
            return _duration(value) if value else 0.0
        case Kind.ADDRESS:
            return _address(value) if value else ""
        case Kind.ADDRESSES:
            parts = (value,) if is_template(value) else tuple(value.split())
            return tuple(dict.fromkeys(_address(part, takes_sockets=key.takes_sockets) for part in parts))
        case Kind.LISTEN:
            return _listen(value, needs_port=key.path != "grpc_addr") if value else ""
        case Kind.HOSTS:
            return tuple(_host(key, item) for item in value if item.strip())  # "" comes from a template that was not filled in
        case Kind.NETWORKS:
            return tuple(_network(item) for item in value)
        case Kind.ROLES:
            return _roles(value)
        case Kind.TARGETS:
            return tuple(_target(item) for item in value)
        case Kind.STRINGS:
            return tuple(value)
        case Kind.GOSSIP_KEY:
            return _gossip_key(value) if value else ""
        case Kind.SECRET:
            return _secret(value)
        case _:
            return _choice(key, value)


def _in_range(key: Key, value: float) -> float:
    if key.minimum is not None and value < key.minimum:
        raise ValueError(f"{value} is too small: must be at least {key.minimum:g}")
    if key.maximum is not None and value > key.maximum:
        raise ValueError(f"{value} is too large: must be at most {key.maximum:.15g}")
    if abs(value) >= 2**63:
        raise ValueError(f"{value} is out of range")
    return value


def _choice(key: Key, text: str) -> str:
    """Returns the choice in lower case. As in Consul, any case is valid, and so are ``err`` and ``warning``."""
    if not key.choices or not text:
        return text
    lowered = text.lower()
    if lowered not in key.choices:
        lowered = {"err": "error", "warning": "warn"}.get(lowered, lowered)
    if lowered not in key.choices:
        raise ValueError(f"invalid value {shown(text)}: must be one of: {', '.join(key.choices)}")
    return lowered


def _duration(text: str) -> float:
    """Returns the seconds of a duration, which must not be negative. ``Diagnostics.take`` applies the key's minimum, with a warning."""
    seconds = parse_duration(text)
    if seconds < 0:
        raise ValueError(f"{text} must not be negative")
    return seconds


def _address(text: str, *, takes_sockets: bool = False) -> str:
    text = text.strip()
    if is_template(text):
        return text
    if text.startswith("unix:"):
        path = text.removeprefix(UNIX)
        if not takes_sockets:
            raise ValueError(f"{shown(text)}: unix sockets are supported only in addresses.http, https, grpc and dns")
        if not text.startswith(UNIX) or not path:
            raise ValueError(f"{shown(text)} has no path: use the form unix:///run/rostra/http.sock")
        if len(path.encode()) > PATH_MAX:
            raise ValueError(f"{shown(text)}: the unix socket path exceeds the limit of {PATH_MAX} bytes")
        return text
    if text.startswith("[") and text.endswith("]") and address_family(text[1:-1]) is socket.AF_INET6:
        return text[1:-1]
    if address_family(text) is None:
        raise ValueError(f"{shown(text)} is not an IP address")
    return text


def lacks_port(address: str) -> bool:
    """Whether a valid address is a host without a port."""
    return bool(address) and not address.startswith("unix:") and not _split_port(address, needed=False)[1]


def _split_port(text: str, *, needed: bool) -> tuple[str, str]:
    """Splits ``host``, ``host:port``, ``::1`` or ``[::1]:port``. The port may be empty unless it is ``needed``."""
    if text.startswith("["):
        host, bracket, rest = text[1:].partition("]")
        port = rest[1:] if rest.startswith(":") else ""
        valid = bool(bracket) and (rest == "" or rest == ":" + port) and address_family(host) is socket.AF_INET6
    elif text.count(":") > 1:
        host, port, valid = text, "", address_family(text) is socket.AF_INET6
    else:
        host, colon, port = text.partition(":")
        valid = _HOST.fullmatch(host) is not None and bool(port) == bool(colon)
    if not valid or (needed and not port):
        raise ValueError(f"invalid value {shown(text)}: must be {'host:port' if needed else 'host or host:port'}")
    if port and not (port.isascii() and port.isdigit() and len(port) <= 5 and 1 <= int(port) <= 65535):
        raise ValueError(f"{shown(text)}: {shown(port)} is not a valid port: must be 1 to 65535")
    return host, port


def _listen(text: str, *, needs_port: bool) -> str:
    host, _ = _split_port(text, needed=needs_port or text.isdecimal())
    if address_family(host) is None:
        raise ValueError(f"{shown(text)}: {shown(host)} is not an IP address")
    return text


def _host(key: Key, text: str) -> str:
    text = text.strip()
    if is_look_up(text) or "provider=" in text:  # no message may quote it: it may have access keys
        if not key.path.startswith("retry_join"):
            raise ValueError(f"exec= and provider= are supported only in {'retry_join_wan' if key.path.endswith('wan') else 'retry_join'}")
        return read_look_up(text)
    if key.path == "etcd.endpoints" and "@" in text:  # no message may quote it
        raise ValueError("the address must not contain a user or password: set etcd.user and etcd.password_file")
    if is_template(text):
        return text
    if key.path.startswith(("retry_join", "start_join")):
        text = without_node_name(text)
    _split_port(without_scheme(text) if key.path == "etcd.endpoints" else text, needed=False)
    return text


def without_scheme(address: str) -> str:
    """Returns the host and port of ``https://host:port/``. Leaves other texts as they are."""
    found = re.fullmatch(r"https?://(.*?)/?", address)
    return found[1] if found else address


def _target(text: str) -> str:
    if text.startswith("unix:"):
        if not text.removeprefix("unix:"):
            raise ValueError(f"{shown(text)} has no path")
        return text
    _split_port(text, needed=text.isdecimal())  # a port alone is no host name
    return text


def _network(text: str) -> str:
    try:
        return str(ipaddress.ip_network(text, strict=False))
    except ValueError:
        raise ValueError(f"{shown(text)} is not a valid CIDR network, such as 192.168.1.0/24") from None


def _gossip_key(text: str) -> str:
    """Checks a gossip key. Messages must not quote it, because it is a secret."""
    try:
        is_key = len(base64.b64decode(text, validate=True)) in GOSSIP_KEY_SIZES
    except ValueError:
        is_key = False
    if not is_key:
        raise ValueError(f"not a {Kind.GOSSIP_KEY.value}")
    return text


def _secret(text: str) -> str:
    """Checks the secret of a token. Messages must not quote it."""
    if not is_secret(text):
        raise ValueError(f"not a {Kind.SECRET.value}")
    return text


def _roles(names: list[str]) -> tuple[str, ...]:
    for name in names:
        if name not in ALL_ROLES:
            raise ValueError(f"unknown role {shown(name)}: must be one of: {', '.join(ALL_ROLES)}")
    if not names:
        raise ValueError(f"at least one role is required: {', '.join(ALL_ROLES)}")
    return tuple(name for name in ALL_ROLES if name in names)
