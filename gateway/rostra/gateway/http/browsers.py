"""Restricts requests from web pages. The API has no login, and a page from any author may run in a browser that can reach the agent.

A page of another site can make a browser send requests here, but cannot read the responses. *DNS rebinding* circumvents that: the name of
the page is changed to point to the agent's address, so that the browser treats both as one site. Then only ``Host`` shows the difference.
The first matching row applies::

    a request                                                             may read  may write
    without Origin, Sec-Fetch-Site and Accept-Language: no web browser    yes       yes
    without the first two, and with Sec-Fetch-Mode: no web browser        yes       yes
    without the first two, and neither GET nor HEAD: no web browser       yes       yes
    from a page, or to a host, of http_config.web_origins                 yes       yes
    with "Sec-Fetch-Site: same-origin", or "none"                         yes       yes
    with another Sec-Fetch-Site: the browser hides the response           yes       no
    over plain HTTP, to a name that an attacker's DNS may serve           no        no
    without Origin, or with one that has the host and port of Host        yes       yes
    with another Origin, or "null"                                        yes       no

Browsers send ``Origin`` with all methods but GET and HEAD (https://fetch.spec.whatwg.org/#origin-header), and some HTTP libraries send
``Accept-Language``. With ``ui_config.read_only``, only the first two rows may write. Pages may still log in and out, because reading needs
a token too.

Browsers send ``Sec-Fetch-Site`` (https://www.w3.org/TR/fetch-metadata) only if the name is proven, by a certificate or as localhost, and
pages cannot set it. ``Forwarded`` and ``X-Forwarded-Host`` are ignored, because pages can set them.
"""

import ipaddress
from collections.abc import Collection, Mapping, Sequence
from typing import Final

SETTING: Final = "http_config.web_origins"
READ_ONLY: Final = "ui_config.read_only"
NON_BROWSER_ADVICE: Final = ". A client that is not a browser can send the header Sec-Fetch-Mode: cors"
"""Omitting ``Accept-Language`` works too, but Deno cannot do that."""
_WITHOUT_ORIGIN: Final = frozenset({"GET", "HEAD"})
_DEFAULT_PORTS: Final = {"http": ":80", "https": ":443"}


class BrowserPolicy:
    """Applies the table above. ``names`` are this node's host names, and ``domains`` those that its DNS serves. ``origins`` and
    ``read_only`` may change at any time."""

    def __init__(self, origins: Sequence[str], names: Collection[str], domains: Sequence[str], *, read_only: bool = False) -> None:
        self._names = {"localhost", *(name.lower() for name in names if name)}
        self._domains = tuple("." + domain.strip(".").lower() for domain in domains if domain.strip("."))
        self.origins = origins
        self.read_only = read_only

    @property
    def origins(self) -> Collection[str]:
        """``SCHEME://HOST[:PORT]`` of the pages that may read and write."""
        return self._origins

    @origins.setter
    def origins(self, origins: Collection[str]) -> None:
        self._origins = frozenset(map(_normalized, origins))
        self._hosts = frozenset(_host(origin.partition("://")[2]) for origin in self._origins)

    def refusal(self, headers: Mapping[str, str], *, writes: bool, is_tls: bool, is_login: bool = False, method: str = "GET") -> str:
        """Returns the reason to refuse the request, or an empty string. With ``is_tls`` the browser has checked the name."""
        if not is_from_browser(headers):
            return ""
        origin, host, site = headers.get("origin"), headers.get("host", "").lower(), headers.get("sec-fetch-site")
        may_be_non_browser = origin is None and site is None
        advice = NON_BROWSER_ADVICE if may_be_non_browser else ""
        if writes and self.read_only and not is_login:
            return f"Writes from web pages are refused, because {READ_ONLY} is set{advice}"
        if may_be_non_browser and method not in _WITHOUT_ORIGIN:
            return ""
        if _host(host) in self._hosts if origin is None else _normalized(origin) in self._origins:
            return ""
        if site is None and not is_tls and not self._is_trusted_host(_host(host)):
            return (
                f'Requests from web pages on "{_host(host)}" are refused: '
                f"if this is a host name of this agent, add its origin to {SETTING}{advice}"
            )
        if not writes or (origin != "null" and (site in ("same-origin", "none") if site is not None else _is_same_origin(origin, host))):
            return ""
        return f"Cross-origin writes from web pages are refused; {SETTING} lists the allowed origins"

    def _is_trusted_host(self, host: str) -> bool:
        """Whether no attacker's DNS can serve the name: it is an address, has no dot, or belongs to this node."""
        if "." not in host or host in self._names or host.endswith((".localhost", *self._domains)):
            return True
        try:
            ipaddress.ip_address(host)
        except ValueError:
            return False
        return True


def is_from_browser(headers: Mapping[str, str]) -> bool:
    """Whether a browser sent the request. Browsers add ``Accept-Language`` to each request of a page, which can change but not remove it.
    The ``fetch`` of Node.js sends it too, but together with ``Sec-Fetch-Mode``, which browsers never send without ``Sec-Fetch-Site``."""
    if "origin" in headers or "sec-fetch-site" in headers:
        return True
    return "accept-language" in headers and "sec-fetch-mode" not in headers


def _is_same_origin(origin: str | None, host: str) -> bool:
    """Whether the page came from this host. The scheme may differ if a proxy terminates TLS. A default port may be missing."""
    if origin is None:
        return True
    scheme, _, authority = _normalized(origin).partition("://")
    return authority == host.removesuffix(_DEFAULT_PORTS.get(scheme, ""))


def _normalized(origin: str) -> str:
    """Returns the origin in lower case, without the default port of its scheme."""
    origin = origin.strip().rstrip("/").lower()
    return origin.removesuffix(_DEFAULT_PORTS.get(origin.partition("://")[0], ""))


def _host(authority: str) -> str:
    """Returns the host without its port, and without the brackets of an IPv6 address."""
    if authority.startswith("["):
        return authority[1:].partition("]")[0]
    return authority.partition(":")[0].rstrip(".")
