"""The token that a request carries (https://developer.hashicorp.com/consul/api-docs/api-structure#authentication)."""

import secrets
from collections.abc import Mapping
from typing import Final

from rostra.common.model.secret import is_secret
from rostra.gateway.http.request import Parameters

TOKEN_KEY: Final = "x-consul-token"  # noqa: S105 (the name of a header)
NO_SUCH_TOKEN: Final = secrets.token_hex()
"""A random secret that replaces a malformed one. On its way to another process, malformed text would lose its whitespace, or not be sent at
all."""


def token_in(parameters: Parameters, headers: Mapping[str, str]) -> str:
    """Returns the secret in ``?token=``, else in ``X-Consul-Token``, else in ``Authorization: Bearer``; empty if there is none. Other
    schemes of authorization are ignored, because they can belong to a proxy."""
    text = ("token" in parameters and parameters.get("token")) or headers.get(TOKEN_KEY, "").strip()
    if not text and "authorization" in headers:
        scheme, _, credentials = headers["authorization"].strip().partition(" ")
        text = credentials.strip() if scheme.lower() == "bearer" else ""
    return text if not text or is_secret(text) else NO_SUCH_TOKEN
