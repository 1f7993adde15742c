"""An HTTP proxy that leads to one port of this machine, whatever a client asks for. A test can cut it."""

import select
import socket
import socketserver
import threading
from contextlib import suppress
from typing import Self

from tests.interop.kubernetes.api_server import HOST


class Tunnel(socketserver.ThreadingTCPServer):
    def __init__(self, port: int) -> None:
        super().__init__((HOST, 0), socketserver.BaseRequestHandler)
        self.url = f"http://{HOST}:{self.server_address[1]}"
        self.is_cut = False
        self._port = port

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.is_cut = True
        self.shutdown()
        self.server_close()

    def finish_request(self, request: object, client_address: object) -> None:
        assert isinstance(request, socket.socket)
        with suppress(OSError), socket.create_connection((HOST, self._port)) as server:
            request.recv(65536)
            request.sendall(b"HTTP/1.1 502 Bad Gateway\r\n\r\n" if self.is_cut else b"HTTP/1.1 200 OK\r\n\r\n")
            while not self.is_cut:
                for end in select.select([request, server], [], [], 0.05)[0]:
                    if not (data := end.recv(65536)):
                        return
                    (server if end is request else request).sendall(data)
