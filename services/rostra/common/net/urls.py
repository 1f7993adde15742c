"""Computes the parts of an outgoing HTTP request from URLs: the host in ASCII, the origin, and the target of a redirect."""

from typing import Final
from urllib.parse import SplitResult, urljoin, urlsplit

PORTS: Final = {"http": 80, "https": 443}


def ascii_authority(authority: str) -> str:
    """Returns ``HOST[:PORT]`` with an international name in its ``xn--`` form, which is also the one that is resolved and verified
    (RFC 3490). Raises ``ValueError`` if the name has no such form."""
    if authority.isascii():
        return authority
    host, colon, port = authority.partition(":")
    return host.encode("idna").decode() + colon + port


def origin_of(url: SplitResult) -> tuple[str, str, int | None]:
    """Returns the scheme, host and port, however the URL spells them (RFC 6454). Raises ``ValueError`` if they are invalid."""
    return url.scheme, ascii_authority(url.hostname or "localhost"), url.port or PORTS.get(url.scheme)


def redirect_target(url: str, location: str) -> str:
    """Returns the URL to which ``url`` redirects with this ``Location`` (RFC 3986, section 5.2). Raises ``ValueError`` if it is invalid."""
    target = urlsplit(urljoin(url, location))
    if target.path.startswith("/"):
        # urljoin removes the segments "." and ".." only from a reference without a host. With "/." in front, the path cannot look like one.
        target = target._replace(path=urlsplit(urljoin("http://host", f"/.{target.path}")).path)
    return target.geturl()
