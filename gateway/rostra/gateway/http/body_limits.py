"""How long the body of a request may be."""

from __future__ import annotations

from typing import Final, NamedTuple

from rostra.gateway.http.heads import Refused
from rostra.gateway.settings import Limits

SETTINGS: Final = "https://www.consul.io/docs/agent/options.html"


class BodyLimit(NamedTuple):
    """The longest body. ``setting`` is Consul's name of the limit, if it has one."""

    max_bytes: int
    setting: str = ""

    def refusal(self, size: int) -> Refused:
        """413 for a body of this size, or for one that was not received further. Clients match the text of Consul."""
        if not self.setting:
            return Refused("body_bytes", 413, f"Request body too large, max size: {self.max_bytes} bytes")
        text = f"Request body({size} bytes) too large, max size: {self.max_bytes} bytes. See {SETTINGS}#{self.setting}."
        return Refused("body_bytes", 413, text)


def limit_for(path: str, limits: Limits) -> BodyLimit:
    """The limit for a decoded path."""
    if path.startswith("/v1/kv/"):
        return BodyLimit(limits.value_bytes, "kv_max_value_size")
    if path == "/v1/txn":
        return BodyLimit(limits.transaction_bytes, "txn_max_req_len")
    return BodyLimit(limits.body_bytes)
