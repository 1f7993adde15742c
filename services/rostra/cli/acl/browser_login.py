"""The browser step of ``rostra login -type oidc``.

The provider redirects the browser to a local port (RFC 8252, section 7.3). If that fails, the user pastes the redirect URL.
"""

import json
import os
import queue
import secrets
import socket
import sys
import threading
import webbrowser
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Final
from urllib.parse import parse_qsl

from rostra.cli.http_api import Api, ApiResponse, Refused
from rostra.cli.output import print_error, reason_of
from rostra.errors import BadRequest, PermissionDenied, Timeout

WAIT_S: Final = 600
"""How long the login may take. The servers accept no later response."""
MAX_LINE: Final = 65_536
RECEIVED: Final = "rostra has received the login response. Close this page, and return to the terminal."
NOT_THIS_LOGIN: Final = "This URL is not the callback for the current login."


def log_in_with_browser(api: Api, method: str, address: str, meta: Mapping[str, str]) -> ApiResponse:
    """Sends the user to the provider, waits for the redirect, and returns the agent's response to ``/v1/acl/oidc/callback``.

    Call it only once in a process, because its threads run until the process exits.
    """
    host, _, port = address.rpartition(":")
    if not (host and port.isdecimal() and 0 < int(port) < 65536):
        raise BadRequest("-oidc-callback-listen-addr must have the form HOST:PORT", field="oidc-callback-listen-addr")
    nonce = secrets.token_urlsafe(32)
    body = {"AuthMethod": method, "RedirectURI": f"http://{address}/oidc/callback", "ClientNonce": nonce, "Meta": meta}
    url = json.loads(api.request("POST", "/v1/acl/oidc/auth-url", "logging in", body=json.dumps(body).encode()).body)["AuthURL"]
    receiver = _RedirectReceiver(_query(url)["state"])
    try:
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        _start_thread(receiver.listen, socket.create_server((host.strip("[]"), int(port)), family=family))
    except OSError as error:
        print_error(f"Cannot listen on {address}, so you must paste the redirect URL: {reason_of(error)}")
    print_error(
        f"Log in with a browser at:\n\n    {url}\n\nIf the browser is redirected to a URL that it cannot load, paste that URL here."
    )
    _start_thread(receiver.read_pasted)
    # otherwise a text browser may take over the terminal
    if sys.platform != "linux" or any(map(os.environ.get, ("DISPLAY", "WAYLAND_DISPLAY", "BROWSER"))):
        _start_thread(webbrowser.open, url)
    try:
        response = receiver.responses.get(timeout=WAIT_S)
    except queue.Empty:
        raise Timeout(f"Error logging in: no response from the provider within {WAIT_S // 60} minutes") from None
    return _send_callback(
        api, {"AuthMethod": method, "State": response["state"], "Code": response.get("code", ""), "ClientNonce": nonce}, response
    )


def _send_callback(api: Api, body: Mapping[str, str], response: Mapping[str, str]) -> ApiResponse:
    """Sends the provider's response to the agent. An error response is sent too, so that the server checks its issuer and logs it."""

    def send(**more: str) -> ApiResponse:
        return api.request("POST", "/v1/acl/oidc/callback", "logging in", body=json.dumps({**body, **more}).encode())

    error = response.get("error", "")
    try:
        return send(Iss=response.get("iss", ""), Error=error)
    except Refused as refusal:
        # The provider's error is reported, unless the server has rejected the issuer (``Iss``, RFC 9207).
        if error and not refusal.reason.startswith("Iss "):
            raise PermissionDenied(
                f"Error logging in: the provider returned {error} {response.get('error_description', '')}".rstrip()
            ) from None
        if refusal.code != 400 or 'unknown field "Iss"' not in refusal.reason:
            raise
    print_error("Warning: the agent does not support verifying that the response comes from the expected provider.")
    return send()


class _RedirectReceiver:
    """Receives redirect URLs from browsers and from the terminal. The parameters of those with the expected ``state`` go to
    ``responses``."""

    def __init__(self, state: str) -> None:
        self._state = state
        self.responses: queue.SimpleQueue[dict[str, str]] = queue.SimpleQueue()

    def listen(self, listener: socket.socket) -> None:
        """Accepts connections. Each gets its own thread, because browsers open some connections that they never use."""
        with suppress(OSError), listener:
            while True:
                _start_thread(self._serve, listener.accept()[0])

    def read_pasted(self) -> None:
        """Reads pasted URLs from standard input. It is unbuffered, because Python cannot exit while a thread waits in the buffer of
        ``sys.stdin``."""
        with suppress(OSError), open(0, "rb", buffering=0, closefd=False) as lines:
            for line in filter(None, map(bytes.strip, lines)):
                if response := self._parse_redirect(line):
                    self.responses.put(response)
                else:
                    print_error(NOT_THIS_LOGIN)

    def _serve(self, connection: socket.socket) -> None:
        response = None
        with suppress(OSError), connection, connection.makefile("rb") as request:
            response = self._parse_redirect(request.readline(MAX_LINE).rpartition(b" ")[0])
            while request.readline(MAX_LINE).strip():  # unread headers would reset the connection
                pass
            status, text = ("200 OK", RECEIVED) if response else ("400 Bad Request", NOT_THIS_LOGIN)
            connection.sendall(f"HTTP/1.0 {status}\r\nContent-Type: text/plain\r\n\r\n{text}".encode())
        if response:  # last, because the process then exits
            self.responses.put(response)

    def _parse_redirect(self, address: bytes) -> dict[str, str] | None:
        query = _query(address.decode(errors="replace"))
        return query if query.get("state") == self._state and ("code" in query or "error" in query) else None


def _query(address: str) -> dict[str, str]:
    return dict(parse_qsl(address.partition("?")[2].partition("#")[0]))


def _start_thread(work: Callable[..., object], *arguments: object) -> None:
    threading.Thread(target=work, args=arguments, daemon=True).start()
