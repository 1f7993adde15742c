"""Requests to the HTTP API of an agent, one connection each."""

import http.client
import json
from dataclasses import dataclass
from typing import Any, Final
from urllib.parse import quote

TIMEOUT_S: Final = 10.0


@dataclass(frozen=True, slots=True)
class Answer:
    """An HTTP response. ``index`` is its ``X-Consul-Index``, and ``value`` is its body decoded as JSON."""

    status: int
    index: int
    text: str

    @property
    def value(self) -> Any:
        return json.loads(self.text)


def send_request(
    address: tuple[str, int], method: str, path: str, body: object = None, *, token: str = "", timeout_s: float = TIMEOUT_S
) -> Answer:
    """Returns the response, whatever its status. Raises ``OSError`` if there is none in time."""
    connection = http.client.HTTPConnection(*address, timeout=timeout_s)
    try:
        headers = {"X-Consul-Token": token} if token else {}
        connection.request(method, quote(path, safe="/?&=:"), None if body is None else json.dumps(body), headers)
        response = connection.getresponse()
        return Answer(response.status, int(response.headers.get("X-Consul-Index", 0)), response.read().decode())
    except http.client.HTTPException as error:
        raise OSError(f"{type(error).__name__}: {error}") from error
    finally:
        connection.close()
