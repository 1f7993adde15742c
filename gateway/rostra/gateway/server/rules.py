"""The checks that every request passes before its token is examined, and the headers that every response gets."""

import ipaddress
from collections.abc import Mapping
from typing import Final

from rostra.gateway.api.agent import dns_over_https
from rostra.gateway.http.browsers import BrowserPolicy
from rostra.gateway.http.request import clean_path
from rostra.gateway.http.response import ACL_POLICY, TEXT, VARY, Header, HttpResponse, text_response
from rostra.gateway.settings import GatewaySettings

READING_METHODS: Final = frozenset({"GET", "HEAD", "OPTIONS"})
LOGIN_PATHS: Final = frozenset({"/v1/acl/oidc/callback", "/v1/acl/logout"})


class Rules:
    """The rules of one listener. ``headers`` are added to each response."""

    def __init__(self, settings: GatewaySettings) -> None:
        configured = ((_header_bytes(name), _header_bytes(value)) for name, value in settings.response_headers.items())
        self.headers: tuple[Header, ...] = ((ACL_POLICY, settings.acl_default_policy.encode()), *configured)
        self._blocked = tuple(settings.block_endpoints)
        self.blocks_paths = bool(self._blocked)
        self._writers = tuple(ipaddress.ip_network(network) for network in settings.allow_write_http_from)
        self.pages = BrowserPolicy(settings.web_origins, (settings.node_name,), settings.domains, read_only=settings.console.read_only)

    def refusal(
        self, method: str, path: str, client: str, headers: Mapping[str, str], *, is_tls: bool, is_read_only: bool = False
    ) -> HttpResponse | None:
        """Returns a 403 for a blocked endpoint, a write from an address that may not write, or a request that a web page may not make.
        Otherwise returns None.

        DNS over HTTPS is exempt from the last two, because browsers send these requests themselves. For web pages, a read-only POST or PUT
        counts as a read.
        """
        if self._blocked and self.is_blocked(path):
            return text_response(403, "Endpoint is blocked by agent configuration")
        if path == dns_over_https.PATH:
            return None
        writes = method not in READING_METHODS
        if writes and self._writers and not self._may_write(client):
            return HttpResponse(403, (TEXT, VARY))
        reason = self.pages.refusal(headers, writes=writes and not is_read_only, is_tls=is_tls, is_login=path in LOGIN_PATHS, method=method)
        return text_response(403, reason) if reason else None

    def is_blocked(self, path: str) -> bool:
        """Whether a path prefix in ``http_config.block_endpoints`` covers the path, or the normalized key that a read falls back to."""
        if path.startswith(self._blocked):
            return True
        return path.startswith("/v1/kv/") and clean_path(path.encode(errors="replace")).decode().startswith(self._blocked)

    def _may_write(self, client: str) -> bool:
        try:
            address = ipaddress.ip_address(client)
        except ValueError:
            return not client  # a unix socket: its permissions control the access
        return any(address in network for network in self._writers)


def _header_bytes(text: str) -> bytes:
    """Encodes the text in Latin-1, which most clients assume, or in UTF-8 if it has other characters."""
    try:
        return text.encode("latin-1")
    except UnicodeEncodeError:
        return text.encode()
