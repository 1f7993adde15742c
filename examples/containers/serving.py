"""A web server that is registered while it runs. It needs only the standard library."""

import json
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import ProxyHandler, Request, build_opener

DRAIN_S = 2
"""The time for callers that have just resolved the name."""

http = build_opener(ProxyHandler({}))


def serve(name: str, page: Callable[[], str]) -> None:
    """Serves ``page`` and ``/health`` on port 80, until SIGTERM."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            try:
                status, text = 200, "ok\n" if self.path == "/health" else page()
            except OSError as error:
                status, text = 502, f"{error}\n"
            self.send_response(status)
            self.send_header("Content-Type", "text/plain")
            self.end_headers()
            self.wfile.write(text.encode())

    container = socket.gethostname()
    # The check uses the container's name, because another container may get its address after a crash.
    check = {"HTTP": f"http://{container}/health", "Interval": "2s", "Timeout": "2s", "DeregisterCriticalServiceAfter": "1h"}
    instance = {"Name": name, "ID": container, "Address": socket.gethostbyname(container), "Port": 80, "Check": check}

    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    threading.Thread(target=ThreadingHTTPServer(("", 80), Handler).serve_forever, daemon=True).start()
    while not put("register", instance) and not stopping.wait(1):
        pass  # rostra may still be starting
    stopping.wait()
    put(f"deregister/{container}")
    time.sleep(DRAIN_S)


def put(path: str, body: object = None) -> bool:
    """Sends a request to rostra's gateway, and returns whether it succeeded."""
    request = Request(f"http://gateway:8500/v1/agent/service/{path}", json.dumps(body).encode(), method="PUT")
    try:
        http.open(request, timeout=5).close()
    except OSError as error:
        print(f"{path}: {error}", file=sys.stderr)
        return False
    return True
