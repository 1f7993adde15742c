"""The size limit for a request body, and the 413 response for exceeding it."""

from typing import Final

from msgspec import Struct

from rostra.gateway.http.heads import RequestRefused

SETTINGS_URL: Final = "https://www.consul.io/docs/agent/options.html"


class BodyLimit(Struct, frozen=True):
    """The maximum body size. ``setting`` is Consul's name of the limit, if it has one."""

    max_bytes: int
    setting: str = ""

    def refusal(self, size: int) -> RequestRefused:
        """Returns the 413 for a body of ``size`` bytes, which may be only the part received so far. The text is Consul's, because clients
        match it."""
        if not self.setting:
            return RequestRefused("body_bytes", 413, f"Request body too large, max size: {self.max_bytes} bytes")
        text = f"Request body({size} bytes) too large, max size: {self.max_bytes} bytes. See {SETTINGS_URL}#{self.setting}."
        return RequestRefused("body_bytes", 413, text)
