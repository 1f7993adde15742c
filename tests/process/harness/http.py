"""The HTTP API as a program uses it, with a limit on every call."""

from collections.abc import Mapping
from typing import Any, Final

import httpx

from tests.support.pressure import stretched

LIMIT_S = 5.0
PLAIN: Final = {"trust_env": False, "verify": False}
"""For every client of ``http://``: no proxy, and no certificates, which take 25 ms of the CPU to read."""

Json = Any


class Api:
    """One agent's HTTP API at ``HOST:PORT``. Answers are returned whatever their status."""

    def __init__(self, address: str) -> None:
        self.address = address
        self.token = ""
        self._client = httpx.Client(base_url=f"http://{address}", timeout=LIMIT_S, **PLAIN)

    def close(self) -> None:
        self._client.close()

    def act_for(self, secret: str) -> None:
        """From now on, requests have this token, unless their own headers name another one."""
        self.token = secret
        self._client.headers["X-Consul-Token"] = secret

    def get(self, path: str, *, within_s: float = LIMIT_S, headers: Mapping[str, str] | None = None) -> httpx.Response:
        return self.ask("GET", path, within_s=within_s, headers=headers)

    def put(self, path: str, body: Json = None, *, within_s: float = LIMIT_S) -> httpx.Response:
        return self.ask("PUT", path, body, within_s=within_s)

    def ask(
        self, method: str, path: str, body: Json = None, *, within_s: float = LIMIT_S, headers: Mapping[str, str] | None = None
    ) -> httpx.Response:
        """One request. ``body`` is sent as JSON; ``within_s``, stretched, limits the wait for the response."""
        return self._client.request(method, path, json=body, timeout=stretched(within_s), headers=headers)

    def register(self, node: str, address: str, **more: Json) -> None:
        """``/v1/catalog/register``, which must succeed."""
        response = self.put("/v1/catalog/register", {"Node": node, "Address": address, **more})
        assert response.status_code == 200, response.text

    def deregister(self, node: str) -> None:
        """Takes a node with everything on it out of the catalog."""
        response = self.put("/v1/catalog/deregister", {"Node": node})
        assert response.status_code == 200, response.text


def index_of(response: httpx.Response) -> int:
    """``X-Consul-Index``."""
    return int(response.headers["X-Consul-Index"])
