"""Chooses the proxy for a request from the environment, by the rules of Consul and kubectl
(https://pkg.go.dev/golang.org/x/net/http/httpproxy).

urllib's rules differ: it supports no networks in ``NO_PROXY``, and uses the proxy even for a server on loopback.
"""

from collections.abc import Mapping
from contextlib import suppress
from ipaddress import ip_address, ip_network
from typing import Final
from urllib.parse import SplitResult, urlsplit

from rostra.common.net.urls import PORTS

_LOOPBACK: Final = ("localhost", "localhost.", "127.0.0.0/8", "::1", "::ffff:127.0.0.0/104")
"""Hosts that never use the proxy, in every spelling, because logins send secrets to them without encryption."""


def proxy_for(server: SplitResult, environment: Mapping[str, str]) -> str:
    """Returns the URL of the proxy for ``server``, or an empty string for a direct connection."""

    def variable(name: str) -> str:
        return environment.get(name.upper()) or environment.get(name, "")

    host, port = server.hostname or "", server.port or PORTS[server.scheme]
    direct = (*_LOOPBACK, *variable("no_proxy").lower().split(","))
    if any(_covers(entry.strip(), host, port) for entry in direct):
        return ""
    proxy = variable(f"{server.scheme}_proxy")
    return proxy if not proxy or "://" in proxy else f"http://{proxy}"


def _covers(entry: str, host: str, port: int) -> bool:
    """Whether a ``NO_PROXY`` entry matches the host. A domain matches itself and its subdomains; with a leading ``.`` or ``*.``, only its
    subdomains."""
    with suppress(ValueError):
        return ip_address(host) in ip_network(entry, strict=False)
    try:
        parsed = urlsplit(f"//{entry}")
        if parsed.port not in (None, port) or not parsed.hostname:
            return False
    except ValueError:
        return False
    domain = parsed.hostname.removeprefix("*")
    return entry == "*" or host == domain or host.endswith(domain if domain.startswith(".") else f".{domain}")
