"""The browser's part of ``rostra login -type oidc``. The provider's answer arrives at a port (RFC 8252, section 7.3), or is pasted."""

from __future__ import annotations

import json
import os
import queue
import secrets
import socket
import sys
import threading
import webbrowser
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from typing import Any, Final
from urllib.parse import parse_qsl, urlsplit

from rostra.cli.http_api import Api
from rostra.cli.output import complain, reason_of
from rostra.errors import BadRequest, PermissionDenied, Timeout

DEFAULT_ADDRESS: Final = "localhost:8550"
WAIT_S: Final = 600
"""The servers accept no later answer."""
RECEIVED: Final = "rostra has received the answer. Close this page, and return to the terminal."
FOREIGN: Final = "This address is not the answer to this login."


def ask_person(api: Api, method: str, address: str, meta: Mapping[str, str]) -> dict[str, Any]:
    """Sends the person to the provider, and waits for its answer. Returns the body for ``/v1/acl/oidc/callback``."""
    address, nonce = address or DEFAULT_ADDRESS, secrets.token_urlsafe(32)
    host, _, port = address.rpartition(":")
    if not (host and port.isdecimal() and 0 < int(port) < 65536):
        raise BadRequest(f"-oidc-callback-listen-addr must be like {DEFAULT_ADDRESS}", field="oidc-callback-listen-addr")
    body = {"AuthMethod": method, "RedirectURI": f"http://{address}/oidc/callback", "ClientNonce": nonce, "Meta": meta}
    url = json.loads(api.ask("POST", "/v1/acl/oidc/auth-url", "logging in", body=json.dumps(body).encode()).body)["AuthURL"]
    state = _query(url)["state"]
    answers: queue.SimpleQueue[dict[str, str]] = queue.SimpleQueue()

    def receive(text: str, reply: Callable[[bool], None]) -> None:
        query = _query(text)
        is_answer = query.get("state") == state and ("code" in query or "error" in query)
        reply(is_answer)  # first, because the answer ends the process
        if is_answer:
            answers.put(query)

    with _listening(host.strip("[]"), int(port), receive):
        complain(
            f"Log in with a browser at:\n\n    {url}\n\nIf the browser ends at an address that it cannot load, paste that address here."
        )
        threading.Thread(target=_read_pasted, args=(receive,), daemon=True).start()
        if sys.platform != "linux" or any(map(os.environ.get, ("DISPLAY", "WAYLAND_DISPLAY", "BROWSER"))):  # no browser in the terminal
            threading.Thread(target=webbrowser.open, args=(url,), daemon=True).start()
        try:
            answer = answers.get(timeout=WAIT_S)
        except queue.Empty:
            raise Timeout(f"Error logging in: no answer of the provider within {WAIT_S // 60} minutes") from None
    if "error" in answer:
        raise PermissionDenied(f"Error logging in: the provider answered {answer['error']} {answer.get('error_description', '')}".rstrip())
    return {"AuthMethod": method, "State": state, "Code": answer["code"], "ClientNonce": nonce}


Receive = Callable[[str, Callable[[bool], None]], None]
"""Takes an address, and a function that tells its sender whether it is the awaited answer."""


@contextmanager
def _listening(host: str, port: int, receive: Receive) -> Iterator[None]:
    """Serves the redirect URI. A port that is taken is no error, because the address can still be pasted."""

    class Handler(BaseHTTPRequestHandler):
        def handle(self) -> None:
            with suppress(OSError):  # browsers open connections that they do not use
                super().handle()

        def do_GET(self) -> None:
            receive(self.path, self._reply)

        def _reply(self, is_answer: bool) -> None:
            text = RECEIVED if is_answer else FOREIGN
            self.send_response_only(200 if is_answer else 400)  # unlike ``send_response``, it does not print the address
            self.send_header("Content-Type", "text/plain")
            self.send_header("Content-Length", str(len(text)))
            self.end_headers()
            self.wfile.write(text.encode())

    class Server(ThreadingTCPServer):
        address_family = socket.AF_INET6 if ":" in host else socket.AF_INET
        allow_reuse_address = daemon_threads = True

    try:
        server = Server((host, port), Handler)
    except OSError as error:
        complain(f"Cannot listen at port {port} of {host}: {reason_of(error)}. You must paste the address.")
        yield
        return
    with server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()


def _read_pasted(receive: Receive) -> None:
    """Reads without a buffer, because Python cannot end while a thread waits in the buffer of ``sys.stdin``."""
    with suppress(OSError), open(0, "rb", buffering=0, closefd=False) as lines:
        for line in filter(bytes.strip, lines):
            receive(line.decode(errors="replace").strip(), lambda is_answer: None if is_answer else complain(FOREIGN))


def _query(url: str) -> dict[str, str]:
    try:
        return dict(parse_qsl(urlsplit(url).query))
    except ValueError:
        return {}
