"""Parses and validates the URLs that a server may request during a login. The module performs no I/O."""

import ipaddress
import re
from typing import Final, NamedTuple
from urllib.parse import urlsplit

from rostra.errors import BadRequest

MAX_LENGTH: Final = 2048
_PRINTABLE: Final = re.compile(r"[!-~]+")


class Target(NamedTuple):
    """The destination of a request. ``path`` includes the query."""

    host: str
    port: int
    path: str
    is_tls: bool

    @property
    def authority(self) -> str:
        """The value of the ``Host`` header."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return host if self.port == (443 if self.is_tls else 80) else f"{host}:{self.port}"

    @property
    def origin(self) -> str:
        """Scheme, host and port (RFC 6454)."""
        return f"{'https' if self.is_tls else 'http'}://{self.authority}"

    @property
    def display_url(self) -> str:
        """The URL for messages. The query is omitted, because it can contain a secret."""
        return self.origin + self.path.partition("?")[0]

    @property
    def is_exposed(self) -> bool:
        """Whether others can read and change the request: it is not encrypted, and can leave this machine."""
        return not self.is_tls and not _is_loopback(self.host)


def check_url(url: str) -> Target:
    """Parses a URL. Raises ``BadRequest`` if it is invalid."""
    if len(url) > MAX_LENGTH or not _PRINTABLE.fullmatch(url):
        raise BadRequest(f"the URL must be at most {MAX_LENGTH} printable ASCII characters, without spaces")
    try:
        parts = urlsplit(url)
        host, port = parts.hostname or "", parts.port
    except ValueError as error:
        raise BadRequest(f"invalid URL: {error}") from None
    if parts.scheme not in ("http", "https") or not host:
        raise BadRequest("the URL must start with https:// or http://, followed by a host")
    if parts.username is not None or parts.fragment:
        raise BadRequest("the URL must not contain a user name or a fragment")
    is_tls = parts.scheme == "https"
    path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    return Target(host, port or (443 if is_tls else 80), path, is_tls)


def check_next_url(previous: Target, url: str) -> Target:
    """Parses a URL from the response of ``previous``. Raises ``BadRequest`` if it is invalid, or downgrades from HTTPS to HTTP."""
    target = check_url(url)
    if previous.is_tls and not target.is_tls:
        raise BadRequest(f"{previous.display_url} points to {target.display_url}, which is not encrypted")
    return target


def refuse_exposed(target: Target) -> None:
    """Raises ``BadRequest`` for a target that ``is_exposed``."""
    if target.is_exposed:
        raise BadRequest(
            f"{target.display_url} is not encrypted: use https. Plain http is permitted only for localhost and loopback addresses"
        )


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host.removesuffix(".") == "localhost"  # any other name can lead anywhere
