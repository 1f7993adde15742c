"""Keys as programs write them, beside the console."""

import base64
from urllib.parse import quote

import httpx

from tests.support.pressure import stretched

from ..process.harness.http import LIMIT_S, PLAIN

NOT_THERE = "status of 404"
"""Part of what the browser says by itself when a response is 404: the API's response for a key that does not exist."""


class Stored:
    """The key/value store of an agent. Values are bytes."""

    def __init__(self, address: str, token: str = "") -> None:
        headers = {"X-Consul-Token": token}
        self._client = httpx.Client(base_url=f"http://{address}/v1/kv/", headers=headers, timeout=stretched(LIMIT_S), **PLAIN)

    def close(self) -> None:
        self._client.close()

    def write(self, key: str, value: bytes | str, **parameters: int | str) -> None:
        response = self._client.put(quote(key, safe=""), content=value, params=parameters)
        assert response.text.strip() == "true", response.text

    def remove(self, key: str) -> None:
        assert self._client.delete(quote(key, safe="")).text.strip() == "true"

    def value(self, key: str) -> bytes | None:
        """None: there is no such key."""
        response = self._client.get(quote(key, safe=""))
        return base64.b64decode(response.json()[0]["Value"] or "") if response.status_code == 200 else None

    def flags(self, key: str) -> int:
        return self._client.get(quote(key, safe="")).json()[0]["Flags"]
