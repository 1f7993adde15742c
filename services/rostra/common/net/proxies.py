"""Which proxy a request takes, by the rules of Consul and kubectl (https://pkg.go.dev/golang.org/x/net/http/httpproxy).
Those of urllib differ: it knows no networks in ``NO_PROXY``, and asks the proxy for a server on loopback."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from ipaddress import ip_address, ip_network
from typing import Final
from urllib.parse import SplitResult, urlsplit

PORTS: Final = {"http": 80, "https": 443}
_LOOPBACK: Final = ("localhost", "localhost.", "127.0.0.0/8", "::1", "::ffff:127.0.0.0/104")
"""Logins send secrets to these hosts without encryption, so no spelling of them may take the proxy."""


def proxy_for(server: SplitResult, environment: Mapping[str, str]) -> str:
    """Returns the URL of the proxy; empty: none."""

    def variable(name: str) -> str:
        return environment.get(name.upper()) or environment.get(name, "")

    host, port = server.hostname or "", server.port or PORTS[server.scheme]
    direct = (*_LOOPBACK, *variable("no_proxy").lower().split(","))
    if any(_covers(entry.strip(), host, port) for entry in direct):
        return ""
    proxy = variable(f"{server.scheme}_proxy")
    return proxy if not proxy or "://" in proxy else f"http://{proxy}"


def _covers(entry: str, host: str, port: int) -> bool:
    """A domain covers itself and the names below it; with ``.`` or ``*.`` before it, only those."""
    with suppress(ValueError):
        return ip_address(host) in ip_network(entry, strict=False)
    try:
        place = urlsplit(f"//{entry}")
        if place.port not in (None, port) or not place.hostname:
            return False
    except ValueError:
        return False
    domain = place.hostname.removeprefix("*")
    return entry == "*" or host == domain or host.endswith(domain if domain.startswith(".") else f".{domain}")
