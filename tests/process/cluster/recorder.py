"""A gRPC proxy with TLS in front of a server's port 8300. It notes the kind of each message that agents send."""

from collections.abc import Generator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Final

import grpc

from rostra.v1.catalog_stream_pb2 import TopicKind, WatchRequest, WatchResponse, WriteRequest

IDLE: Final = "Watch pace"
ACTIVE: Final = "Watch pace 0"


@dataclass
class Connection:
    """``node`` is the name in its Hello. ``quiet_reports`` counts the server's reports since the last message in ``sent``."""

    node: str = ""
    sent: list[str] = field(default_factory=list)
    quiet_reports: int = 0

    @property
    def is_idle(self) -> bool:
        return [kind for kind in self.sent if kind in (IDLE, ACTIVE)][-1:] == [IDLE]


class Recorder(grpc.GenericRpcHandler):
    """Passes every call on as two streams of bytes."""

    def __init__(self, server: grpc.Channel) -> None:
        self._server = server
        self._connections: dict[str, Connection] = {}

    def of(self, node: str) -> list[Connection]:
        return [each for each in tuple(self._connections.values()) if each.node == node]

    def service(self, details: Any) -> Any:
        return grpc.stream_stream_rpc_method_handler(partial(self._pass_on, details.method))

    def _pass_on(self, path: str, requests: Iterator[bytes], context: Any) -> Iterator[bytes]:
        connection, method = self._connections.setdefault(context.peer(), Connection()), path.rpartition("/")[2]

        def noted() -> Iterator[bytes]:
            with suppress(grpc.RpcError):  # the agent has ended the call
                for data in requests:
                    connection.quiet_reports = 0
                    connection.sent += _kinds(method, data, connection)
                    yield data

        call = self._server.stream_stream(path)(noted(), metadata=context.invocation_metadata())
        context.add_callback(call.cancel)
        try:
            for data in call:
                connection.quiet_reports += method == "Watch" and WatchResponse.FromString(data).HasField("contact")
                yield data
        except grpc.RpcError:
            context.set_trailing_metadata(call.trailing_metadata() or ())
            context.abort(call.code(), call.details())


def _kinds(method: str, data: bytes, connection: Connection) -> list[str]:
    if method == "Write":
        return [f"Write {WriteRequest.FromString(data).WhichOneof('content')}"]
    if method != "Watch":
        return [method]
    message = WatchRequest.FromString(data)
    connection.node = message.hello.node.name or connection.node
    return [_watch_kind(each) for each in message.batch.requests or [message]]


def _watch_kind(request: WatchRequest) -> str:
    match kind := request.WhichOneof("content"):
        case "pace":
            return IDLE if request.pace.longest_ms else ACTIVE
        case "subscribe":
            return f"Watch subscribe {TopicKind.Name(request.subscribe.topic.kind)}"
        case _:
            return f"Watch {kind}"


@contextmanager
def recording(outside: str, inside: str, certificates: Path) -> Generator[Recorder]:
    """Listens at ``outside`` for the server at ``inside``. ``certificates`` has the files of ``rostra tls``, for a server and a client."""

    def pair(kind: str) -> tuple[bytes, bytes]:
        return (certificates / f"dc1-{kind}-consul-0-key.pem").read_bytes(), (certificates / f"dc1-{kind}-consul-0.pem").read_bytes()

    credentials = grpc.ssl_channel_credentials((certificates / "consul-agent-ca.pem").read_bytes(), *pair("client"))
    options = [
        ("grpc.ssl_target_name_override", "server.dc1.consul"),
        ("grpc.enable_http_proxy", 0),
        ("grpc.max_reconnect_backoff_ms", 200),
    ]
    with grpc.secure_channel(inside, credentials, options) as channel, ThreadPoolExecutor(64) as threads:
        recorder = Recorder(channel)
        listener = grpc.server(threads, [recorder], options=[("grpc.http2.max_ping_strikes", 0)])
        listener.add_secure_port(outside, grpc.ssl_server_credentials([pair("server")]))
        listener.start()
        try:
            yield recorder
        finally:
            listener.stop(None).wait()
