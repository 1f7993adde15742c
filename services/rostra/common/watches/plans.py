"""Parses and validates one entry of the ``watches`` setting into a ``Plan``: what to watch, and the handler to run when it changes.

No error message quotes a value, because the token, headers, URL and arguments may contain secrets.
"""

import re
from collections.abc import Mapping
from typing import Any, Final, Literal
from urllib.parse import urlsplit

import msgspec
from msgspec import Struct

from rostra.common.model.secret import SECRET_REQUIREMENT, is_secret
from rostra.common.text.durations import parse_duration
from rostra.common.watches.types import Watched, query_of
from rostra.errors import BadRequest
from rostra.hidden import shown_url

MESH_WATCH_TYPES: Final = ("connect_roots", "connect_leaf", "agent_service")
"""The watch types for proxies of Consul's service mesh."""
HTTP_TIMEOUT_S: Final = 10.0
_HTTP_WORD: Final = re.compile(r"[\w!#$%&'*+.^`|~-]+", re.ASCII)


class HttpHandler(Struct, frozen=True):
    """The URL and request options with which a watch's result is sent."""

    url: str
    method: str
    header: tuple[tuple[str, tuple[str, ...]], ...]
    timeout_s: float
    tls_skip_verify: bool


class Plan(Struct, frozen=True):
    """A validated watch. ``handler`` is a program's argument list, a shell command, or an HTTP request. The ``repr`` shows no secrets."""

    watched: Watched
    handler: tuple[str, ...] | str | HttpHandler
    token: str = ""
    datacenter: str = ""
    stale: bool = False

    @property
    def shown_handler(self) -> str:
        """The URL without credentials, or the program without arguments."""
        if isinstance(self.handler, HttpHandler):
            return shown_url(self.handler.url)
        program = self.handler.split()[0] if isinstance(self.handler, str) else self.handler[0]
        return "a shell command" if "=" in program else program

    def __repr__(self) -> str:
        return f"Plan({self.watched.type}, {self.shown_handler})"


class _HttpConfig(Struct, forbid_unknown_fields=True):
    path: str = ""
    method: str = ""
    header: dict[str, tuple[str, ...]] = {}
    timeout: str = ""
    tls_skip_verify: bool = False


class _WatchConfig(Struct, forbid_unknown_fields=True):
    type: str = ""
    service: str = ""
    tag: str | tuple[str, ...] = ()
    passingonly: bool = False
    state: str = ""
    key: str = ""
    prefix: str = ""
    name: str = ""
    filter: str = ""
    token: str = ""
    datacenter: str = ""
    stale: bool = False
    handler_type: Literal["", "script", "http"] = ""
    handler: str = ""
    args: str | tuple[str, ...] = ()
    http_handler_config: _HttpConfig | None = None


def read_plan(table: object) -> Plan:
    """Converts one table of the ``watches`` setting. Raises ``ValueError`` with the reason if it is invalid."""
    try:
        config = msgspec.convert(_normalized(table), _WatchConfig)
        msgspec.json.encode(config)  # raises ValueError for a text that is not Unicode
    except msgspec.ValidationError as error:
        raise ValueError(str(error).replace("`$.", "`").replace("Object contains unknown field", "unknown key")) from None
    tags = (config.tag,) if isinstance(config.tag, str) else config.tag
    watched = Watched(*(getattr(config, name) for name in Watched._fields))._replace(tag=tuple(filter(None, tags)))
    try:
        query_of(watched)
    except BadRequest as error:
        raise ValueError(str(error)) from None
    if config.token and not is_secret(config.token):
        raise ValueError(f"token: expected a {SECRET_REQUIREMENT}")
    return Plan(watched, _handler(config), config.token, config.datacenter, config.stale)


def _normalized(value: Any, name: str = "") -> Any:
    """Removes nulls, and unwraps a single block from the list in which HCL-to-JSON converters put it."""
    if name in ("http_handler_config", "header") and isinstance(value, list) and len(value) == 1:
        value = value[0]
    return {key: _normalized(inner, key) for key, inner in value.items() if inner is not None} if isinstance(value, Mapping) else value


def _handler(config: _WatchConfig) -> tuple[str, ...] | str | HttpHandler:
    is_http = config.handler_type == "http"
    if sum(map(bool, (config.handler, config.args, is_http))) != 1:
        raise ValueError('exactly one of args, handler or handler_type = "http" is required')
    if is_http:
        return _http(config.http_handler_config or _HttpConfig())
    if config.http_handler_config is not None:
        raise ValueError('http_handler_config requires handler_type = "http"')
    program = config.handler or config.args
    if not (program if isinstance(program, str) else program[0]).strip() or "\0" in "".join(program):
        raise ValueError("args or handler must specify a program")
    return program


def _http(config: _HttpConfig) -> HttpHandler:
    try:
        parts = urlsplit(config.path)
        is_url = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
    except ValueError:
        is_url = False
    if not is_url:
        raise ValueError("http_handler_config.path must be a URL that starts with http:// or https://")
    method = config.method or "POST"
    if not all(map(_HTTP_WORD.fullmatch, (method, *config.header))) or re.search("[\r\n]", "".join(map("".join, config.header.values()))):
        raise ValueError("http_handler_config: method or header contains a character that is not allowed in HTTP")
    try:
        timeout_s = parse_duration(config.timeout) if config.timeout else HTTP_TIMEOUT_S
    except ValueError:
        timeout_s = 0.0
    if timeout_s <= 0:
        raise ValueError('http_handler_config.timeout must be a duration such as "10s"')
    return HttpHandler(config.path, method, tuple(config.header.items()), timeout_s, config.tls_skip_verify)
