"""Makes the applications of one JVM look like several hosts."""

import socket
import socketserver
import threading
from contextlib import contextmanager, suppress

from tests.support.ports import free_port


@contextmanager
def forwarder(source, target):
    """Yields a port on 127.0.0.1. Its connections reach ``target``, which is ``HOST:PORT``, from the loopback address ``source``."""
    host, _, port = target.partition(":")

    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.create_connection((host, int(port)), source_address=(source, 0)) as upstream:
                threading.Thread(target=_copy, args=(self.request, upstream), daemon=True).start()
                _copy(upstream, self.request)

    with socketserver.ThreadingTCPServer(("127.0.0.1", free_port()), Handler) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()


def _copy(source, target):
    with suppress(OSError):
        while data := source.recv(65536):
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)
