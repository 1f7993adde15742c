"""Messages on their way, many at a time. What is answered does not matter here, nor whether anything is."""

import contextlib
import socket
import ssl
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

import grpc

from .message import Message
from .pair import ADDRESSES, PROTOCOLS, Pair

AT_ONCE: Final = 16
ENCRYPTED: Final = ("HTTPS", "DNS over TLS")
PATIENCE_S: Final = 0.15
DATAGRAMS: Final = 200
"""So many may be on their way before a response shows that they were read; more would be lost."""


class Sender:
    """Sends to one pair of agents."""

    def __init__(self, pair: Pair) -> None:
        self._pair = pair
        self._channels: dict[str, grpc.Channel] = {}
        self._workers = ThreadPoolExecutor(AT_ONCE)
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._tls.check_hostname, self._tls.verify_mode = False, ssl.CERT_NONE
        self._packets = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)

    def __enter__(self) -> Sender:
        return self

    def __exit__(self, *_: object) -> None:
        self._workers.shutdown()
        self._packets.close()
        for channel in self._channels.values():
            channel.close()

    def send(self, messages: Sequence[Message]) -> None:
        """Returns when all have been taken."""
        packets = [message for message in messages if message.listener.endswith("packet")]
        for start in range(0, len(packets), DATAGRAMS):
            for message in packets[start : start + DATAGRAMS]:
                for part in message.parts:
                    self._packets.sendto(self._pair.with_ids(part), self._pair.address_for(message))
            for address in ADDRESSES.values():
                for protocol in ("gossip", "DNS"):
                    with contextlib.suppress(Exception):  # the agents are inspected afterwards
                        PROTOCOLS[protocol](address)
        others = [message for message in messages if not message.listener.endswith("packet")]
        for message in others:
            if message.method:
                self._channel(message)
        list(self._workers.map(self._converse, others))

    def _converse(self, message: Message) -> None:
        parts = [self._pair.with_ids(part) for part in message.parts]
        if message.method:
            with contextlib.suppress(grpc.RpcError):
                self._call(message, parts)
            return
        with contextlib.suppress(OSError), self._connected(message) as stream:
            stream.settimeout(PATIENCE_S)
            for part in parts:
                stream.sendall(part)
            stream.recv(65_536)

    def _connected(self, message: Message) -> socket.socket:
        stream = socket.create_connection(self._pair.address_for(message), timeout=5)
        if message.listener not in ENCRYPTED:
            return stream
        with contextlib.ExitStack() as undo:
            undo.enter_context(stream)
            return self._tls.wrap_socket(stream)

    def _call(self, message: Message, parts: Iterable[bytes]) -> None:
        channel: Any = self._channel(message)
        for _ in channel.stream_stream(message.method)(iter(parts), timeout=PATIENCE_S):
            pass

    def _channel(self, message: Message) -> grpc.Channel:
        host, port = self._pair.address_for(message)
        target = f"{host}:{port}" if port else self._pair.socket_path(message)
        if target not in self._channels:
            self._channels[target] = grpc.insecure_channel(target)
        return self._channels[target]
