"""Which token a command sends, as in Consul: that of a file goes before one that is given, and a flag goes before its variable."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from rostra.common.text_files import decode
from rostra.errors import BadRequest

FILTERED_HEADER = "x-consul-results-filtered-by-acls"
"""An agent sends it with the value ``true`` if it has left out what the token may not read."""
EMPTY = (b"", b"[]", b"{}", b"null")


class RequestToken(NamedTuple):
    """``source`` is the flag or the variable that the token comes from. Both are empty if there is none."""

    secret: str = ""
    source: str = ""

    @classmethod
    def of(cls, flags: Mapping[str, Any], environ: Mapping[str, str]) -> RequestToken:
        """Raises ``BadRequest`` for a file that cannot be read. An empty file counts as none."""
        for flag, variable in (("token_file", "CONSUL_HTTP_TOKEN_FILE"), ("token", "CONSUL_HTTP_TOKEN")):
            value = flags.get(flag) or environ.get(variable, "")
            secret = _content(value) if value and flag == "token_file" else value
            if secret:
                return cls(secret, f"-{flag.replace('_', '-')}" if flags.get(flag) else variable)
        return cls()

    def hint(self, headers: Mapping[str, str], body: bytes) -> str:
        """What to say about an empty answer if this token may not read everything; else nothing."""
        if headers.get(FILTERED_HEADER) != "true" or body.strip() not in EMPTY:
            return ""
        if self.source:
            return f"Results may be hidden: the token from {self.source} may not read all of them."
        return "Results may be hidden: no token was given (-token, CONSUL_HTTP_TOKEN), and the agent's own may not read all of them."


def _content(path: str) -> str:
    try:
        with open(path, "rb") as file:
            return decode(file.read()).strip()
    except OSError as error:
        raise BadRequest(
            f"Error connecting to the agent: cannot read the token file {path}: {(error.strerror or str(error)).lower()}",
            field="token-file",
        ) from error
    except ValueError as error:
        raise BadRequest(f"Error connecting to the agent: the token file {path} is {error}", field="token-file") from None
