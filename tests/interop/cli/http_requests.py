"""Plain HTTP requests to either agent."""

import urllib.error
import urllib.request


def request(address: str, method: str, path: str, body: bytes | None = None) -> bytes:
    try:
        with urllib.request.urlopen(urllib.request.Request(f"http://{address}{path}", body, method=method), timeout=10) as response:
            return bytes(response.read())
    except urllib.error.HTTPError as error:
        error.close()
        if error.code == 404:
            return b"[]"
        raise
