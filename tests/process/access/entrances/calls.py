"""One request at one listener for one caller, over HTTP or gRPC."""

import enum
import http.client
import re
import ssl
import threading
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import grpc
from google.protobuf.message import Message

from rostra.v1 import batch_pb2, batch_pb2_grpc
from tests.support.pressure import stretched

HTTP, GRPC_PORT, SERVER_PORT, ROLE_LISTENER = "HTTP", "gRPC port", "server port", "role door"
LIMIT_S: Final = 10.0
REFUSAL: Final = re.compile(rb"Permission denied|ACL not found|denied by ACLs|denied due to ACLs")
ERROR: Final = re.compile(rb"\b(errors?|refusal) \{")
"""In a message, as text."""
ENDLESS: Final = ("/v1/agent/monitor", "/v1/console/watch")


class Outcome(enum.Enum):
    ANSWERED = "answered"
    REFUSED = "refused"
    NOT_OFFERED = "not offered"
    UNAVAILABLE = "unavailable"
    """No connection, no server behind the listener, or no response in time."""
    FAILED = "failed"


OUTCOMES: Final = {
    "PERMISSION_DENIED": Outcome.REFUSED,
    "UNIMPLEMENTED": Outcome.NOT_OFFERED,
    "UNAVAILABLE": Outcome.UNAVAILABLE,
    "DEADLINE_EXCEEDED": Outcome.UNAVAILABLE,
}


@dataclass(frozen=True)
class Sample:
    """A request. ``name`` is a route, as ``GET /v1/kv/{key}``, or a method, as ``KeyValueService/PutKey``. ``$words`` in it are replaced
    before it is sent."""

    name: str
    line: str = ""
    """Of a route: method, target and body."""
    path: str = ""
    """Of a method: its path, the name of its shape in gRPC's channels, the types of its request and response, and the fields of each
    request."""
    shape: str = "stream_stream"
    types: tuple[Any, Any] = (None, None)
    messages: Sequence[Mapping[str, Any]] = ()
    until: str | None = None
    """A stream is read until a message has this field. Empty: until one is no Hello. None: the requests end, and it is read to its end."""
    is_filtered: bool = False
    """It may be answered, though other requests of its name are refused."""
    has_no_record: bool = False
    """It aims at a record that does not exist. It may get any response, but must change nothing."""
    is_disruptive: bool = False
    """It would end or change the cluster, or succeeds for nobody. No control sends it."""
    is_in_batch: bool = False

    def __str__(self) -> str:
        return (
            self.line
            or f"{self.name}{' in a batch' * self.is_in_batch} {[fields for fields in self.messages if list(fields) != ['hello']]}"[:200]
        )


@dataclass(frozen=True)
class Response:
    outcome: Outcome
    status: str
    content: bytes
    """All that was received, except a Hello. Messages are in text format."""

    def __str__(self) -> str:
        return f"{self.outcome.value} ({self.status}) {b' '.join(self.content.split())[:200]!r}"


@dataclass(frozen=True)
class Caller:
    """``secret`` is that of its token, and ``certificate`` the files of its certificate and key."""

    name: str
    secret: str = ""
    certificate: tuple[Path, Path] | None = None


@dataclass(frozen=True)
class Listener:
    """``authority`` is set if it has TLS. ``words`` are the values for the requests that are sent to it."""

    kind: str
    node: str
    address: str
    words: Mapping[str, str] = field(default_factory=dict, compare=False)
    authority: Path | None = None
    tls_name: str = ""
    demands_certificate: bool = False
    role: str = "agent"

    def __str__(self) -> str:
        return f"{self.kind} of {self.node}" + ("" if self.role == "agent" else f" ({self.role})")


def filled(value: Any, words: Mapping[str, str]) -> Any:
    """A text, or the fields of a message, with the values of these words."""
    match value:
        case str():
            for word, replacement in words.items():
                value = value.replace(word, replacement)
            return value
        case Mapping():
            return {name: filled(each, words) for name, each in value.items()}
        case list() | tuple():
            return [filled(each, words) for each in value]
        case _:
            return value


class Connection:
    """A caller at a listener. Threads may share it. With ``datacenter``, requests ask for that one. ``limit_s`` is how long
    they wait for a response."""

    def __init__(self, listener: Listener, caller: Caller, datacenter: str = "", limit_s: float = 0.0) -> None:
        self._limit_s = limit_s or stretched(LIMIT_S)
        self.listener, self.caller, self._datacenter = listener, caller, datacenter
        self.words = {**listener.words, "$secret": caller.secret}
        self._idle: deque[http.client.HTTPConnection] = deque()
        self._context = self._tls_context() if listener.kind == HTTP and listener.authority else None
        self._channel = self._open_channel() if listener.kind != HTTP else None

    def __str__(self) -> str:
        return f"{self.listener}, {self.caller.name}" + (f", for {self._datacenter}" if self._datacenter else "")

    def close(self) -> None:
        while self._idle:
            self._idle.pop().close()
        if self._channel is not None:
            self._channel.close()

    def ask(self, sample: Sample) -> Response:
        return self._ask_route(sample) if sample.line else self._ask_method(sample)

    def stream(self, sample: Sample) -> Iterator[Message]:
        """The messages that a method sends. Raises ``grpc.RpcError``."""
        assert self._channel is not None
        request, response = sample.types
        messages = [request(**filled(fields, self.words)) for fields in sample.messages]
        if self._datacenter:
            for message in messages:
                message.header.datacenter = self._datacenter
        if sample.is_in_batch:
            yield from map(response.FromString, self._in_batch(sample.path, messages[0]))
            return
        method = getattr(self._channel, sample.shape)(sample.path, request.SerializeToString, response.FromString)
        options = {"metadata": [("x-consul-token", self.caller.secret)] if self.caller.secret else [], "timeout": self._limit_s}
        if sample.shape == "unary_unary":
            yield method(messages[0], **options)
            return
        done = threading.Event()

        def requests() -> Iterator[Message]:
            yield from messages
            if sample.until is not None:
                done.wait()

        call = method(messages[0] if sample.shape == "unary_stream" else requests(), **options)
        try:
            yield from call
        finally:
            call.cancel()
            done.set()

    def _in_batch(self, path: str, request: Message) -> Iterator[bytes]:
        stub = batch_pb2_grpc.BatchServiceStub(self._channel)
        call = batch_pb2.CarriedCall(number=1, method=path, request=request.SerializeToString(), token=self.caller.secret)
        for message in stub.Carry(iter([batch_pb2.CarryRequest(calls=[call])]), timeout=self._limit_s):
            for result in message.results:
                yield from result.answers
                if result.ticket:
                    yield from (each.answer for each in stub.FetchRest(batch_pb2.FetchRestRequest(ticket=result.ticket)))
                if result.code:
                    code = next(each for each in grpc.StatusCode if each.value[0] == result.code)
                    raise grpc.aio.AioRpcError(code, grpc.aio.Metadata(), grpc.aio.Metadata(), result.text)

    def send(self, line: str) -> http.client.HTTPConnection:
        """Sends an HTTP request. Returns the connection on which it is answered."""
        method, target, *body = filled(line, self.words).split(" ", 2)
        if self._datacenter:
            target += f"{'&' if '?' in target else '?'}dc={self._datacenter}"
        headers = {"X-Consul-Token": self.caller.secret} if self.caller.secret else {}
        if target == "/dns-query":
            headers["Content-Type"] = "application/dns-message"
        try:
            connection = self._idle.pop()
        except IndexError:
            connection = self._connect()
        try:
            connection.request(method, target, "".join(body).encode("latin-1") or None, headers)
        except OSError:
            connection.close()
            raise
        return connection

    def _ask_method(self, sample: Sample) -> Response:
        content = b""
        try:
            with closing(self.stream(sample)) as messages:
                for message in messages:
                    fields = {field.name for field, _ in message.ListFields()}
                    if "hello" not in fields:
                        content += str(message).encode()
                    if sample.until in fields or (sample.until == "" and "hello" not in fields):
                        break
        except grpc.RpcError as error:
            code = error.code().name
            return Response(OUTCOMES.get(code, Outcome.FAILED), code, content + str(error.details()).encode())
        if REFUSAL.search(content):
            return Response(Outcome.REFUSED, "OK", content)
        return Response(Outcome.FAILED if ERROR.search(content) else Outcome.ANSWERED, "OK", content)

    def _ask_route(self, sample: Sample) -> Response:
        connection = None
        try:
            connection = self.send(sample.line)
            response = connection.getresponse()
            status = response.status
            if status == 200 and sample.name.endswith(ENDLESS):
                content = first_event(response) if sample.name.endswith("watch") else b""
            else:
                content = response.read()
                self._idle.append(connection)
                connection = None
        except (ssl.SSLError, ConnectionError, TimeoutError) as error:
            return Response(Outcome.UNAVAILABLE, type(error).__name__, b"")
        finally:
            if connection is not None:
                connection.close()
        if status == 403 or (status in (409, 500) and REFUSAL.search(content)):  # Consul's forms for transactions and the keyring
            return Response(Outcome.REFUSED, str(status), content)
        if status == 401:  # "ACL support disabled"
            return Response(Outcome.NOT_OFFERED, str(status), content)
        return Response(Outcome.ANSWERED if status < 400 else Outcome.FAILED, str(status), content)

    def _connect(self) -> http.client.HTTPConnection:
        if self._context is None:
            return http.client.HTTPConnection(self.listener.address, timeout=self._limit_s)
        return http.client.HTTPSConnection(self.listener.address, timeout=self._limit_s, context=self._context)

    def _tls_context(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.load_verify_locations(self.listener.authority)
        if self.caller.certificate is not None:
            context.load_cert_chain(*self.caller.certificate)
        return context

    def _open_channel(self) -> grpc.Channel:
        listener = self.listener
        options = [("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0)]
        if listener.authority is None:
            return grpc.insecure_channel(listener.address, options)
        certificate, key = [path.read_bytes() for path in self.caller.certificate] if self.caller.certificate else (None, None)
        credentials = grpc.ssl_channel_credentials(listener.authority.read_bytes(), key, certificate)
        return grpc.secure_channel(listener.address, credentials, [*options, ("grpc.ssl_target_name_override", listener.tls_name)])


def first_event(response: http.client.HTTPResponse) -> bytes:
    """The data of the first server-sent event."""
    return next((line for line in response if line.startswith(b"data:")), b"")
