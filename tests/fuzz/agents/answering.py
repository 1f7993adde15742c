"""What agents ask of others: health-check targets, a Docker engine, a recursor and a server of the cluster that answer with odd
or changed bytes."""

import contextlib
import random
import socketserver
import struct
import threading
from collections.abc import Generator, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final

import grpc
from google.protobuf import message_factory

from ...unit.gossip.hostile import mutate
from . import names
from .calls import HELLO, SERVICES, changed, filled

HOST: Final = "127.0.42.9"
CHECKED_PORT: Final = 8080
_GRPC: Final = (
    bytes.fromhex("000000040000000000") + bytes.fromhex("000000040100000000") + bytes.fromhex("0000010104000000 0188".replace(" ", ""))
    + struct.pack(">I", 7)[1:] + b"\0\0\0\0\0\1\0\0\0\0\2\x08\1" + b"\0\0\x0f\1\5\0\0\0\1\x40\x0bgrpc-status\1" + b"0"
)  # fmt: skip
_STREAMS: Final = (
    b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok",
    b"HTTP/1.1 302 Found\r\nLocation: http://127.0.42.9:8080/\r\nContent-Length: 0\r\n\r\n",
    b"HTTP/1.1 302 Found\r\nLocation: //[\r\n\r\n",
    b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\n\r\n",
    b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nffffffffffffffffff\r\nhello",
    b"HTTP/1.1 201 Created\r\nContent-Length: 12\r\n\r\n" + b'{"Id": "e0"}',
    b"HTTP/1.1 200 OK\r\nContent-Length: 16\r\n\r\n" + b'{"ExitCode": 0} ',
    b'HTTP/1.1 200 OK\r\nContent-Length: 60\r\n\r\n{"ExitCode": 1000000000000000000000000000000000000, "Id": []}',
    b"HTTP/1.1 200 OK\r\n\r\n\1\0\0\0\0\0\0\5hello\2\0\0\0\xff\xff\xff\xffx",
    b"HTTP/1.1 99999999999999999999 \xff\r\n\r\n",
    b"HTTP/1.1 200 OK\r\nContent-Length: -5\r\n\r\n",
    b"[" * 70_000,
    _GRPC,
    b"",
)


@contextlib.contextmanager
def hostile(engine: Path, seed: int) -> Generator[None]:
    """Answers until it is left. Which answer a question gets depends on when it comes: these do not follow from the seed alone."""
    rng = random.Random(seed)

    class Stream(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with contextlib.suppress(OSError):
                self.request.settimeout(1)
                self.request.recv(65_536)
                self.request.sendall(_changed(rng.choice(_STREAMS), rng))

    class Packet(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            data, sock = self.request
            with contextlib.suppress(OSError):
                sock.sendto(_answer(data, rng)[:65_000], self.client_address)

    class NameStream(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with contextlib.suppress(OSError):
                self.request.settimeout(1)
                response = _answer(self.request.recv(65_536)[2:], rng)
                self.request.sendall(struct.pack(">H", rng.choice((len(response), len(response), 0, 65_535))) + response)

    socketserver.ThreadingTCPServer.allow_reuse_address = True
    servers: list[Any] = [
        socketserver.ThreadingTCPServer((HOST, CHECKED_PORT), Stream),
        socketserver.ThreadingUDPServer((HOST, CHECKED_PORT), Packet),
        socketserver.ThreadingUnixStreamServer(str(engine), Stream),
        socketserver.ThreadingTCPServer((HOST, 53), NameStream),
        socketserver.ThreadingUDPServer((HOST, 53), Packet),
    ]
    for server in servers:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()
    cluster = grpc.server(ThreadPoolExecutor(16), handlers=[_Servers(rng)])
    cluster.add_insecure_port(f"{HOST}:8300")
    cluster.start()
    try:
        yield
    finally:
        cluster.stop(0)
        for server in servers:
            server.shutdown()
            server.server_close()


class _Servers(grpc.GenericRpcHandler):
    """Answers like a server of the cluster: with a good Hello, then with whatever the method may answer."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng

    def service(self, details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler[Any, Any] | None:
        _, service, name = str(details.method).split("/")
        known = SERVICES.get(service.removeprefix("rostra.v1."))
        method = known.methods_by_name.get(name) if known is not None else None
        if method is None:
            return None
        kind: Any = message_factory.GetMessageClass(method.output_type)

        def answer(requests: Any, context: Any) -> Iterator[bytes]:
            if "hello" in method.output_type.fields_by_name:
                yield kind(hello=HELLO).SerializeToString()
            for _ in range(self._rng.choice((1, 5, 50))):
                yield changed(filled(kind, self._rng), self._rng)

        return grpc.stream_stream_rpc_method_handler(answer)


def _answer(question: bytes, rng: random.Random) -> bytes:
    """The question with the bit of a response set, some records, or something else."""
    if len(question) < 12 or rng.random() < 0.1:
        return rng.choice((b"", b"x", names.question(rng)))
    record = b"\xc0\x0c" + struct.pack(">HHIH", rng.choice((1, 5, 28, 41, 6)), 1, rng.choice((0, 2**32 - 1)), 4) + b"\x7f\x00\x2a\x09"
    count = rng.randrange(4)
    flags = struct.pack(">H", rng.choice((0x8180, 0x8380, 0x8182, 0x8183)))
    return _changed(question[:2] + flags + question[4:6] + struct.pack(">HHH", count, 0, 0) + question[12:] + record * count, rng)


def _changed(data: bytes, rng: random.Random) -> bytes:
    return mutate(data, _STREAMS, rng) if data and rng.random() < 0.4 else data
