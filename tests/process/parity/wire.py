"""One call at one agent, by gRPC or by HTTP."""

import http.client
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final
from urllib.parse import quote, urlencode

import grpc
from google.protobuf.message_factory import GetMessageClass

from ..harness.defaults import SOON_S
from ..harness.deployment import Deployment
from .contract import METHODS, copy_of

ROOT: Final = "aaaaaaaa-0000-4000-8000-000000000001"


@dataclass(frozen=True)
class Http:
    """A request. ``name`` is appended to the path of ``route``. Parameters with a false value are omitted."""

    route: str
    name: str | bytes = ""
    query: Mapping[str, Any] = field(default_factory=dict)
    body: Any = None
    also: Sequence[str] = ()
    """Further paths to read, if the gRPC response combines several routes."""

    @property
    def target(self) -> str:
        query = urlencode({name: "true" if value is True else value for name, value in self.query.items() if value}, doseq=True)
        return self.route.split()[1] + quote(self.name) + (f"?{query}" if query else "")


@dataclass(frozen=True)
class Reply:
    """An HTTP response."""

    status: int
    headers: http.client.HTTPMessage
    content: bytes
    more: Sequence[Any]
    """The results of ``Http.also``."""

    @property
    def body(self) -> Any:
        return json.loads(self.content) if self.content and "json" in self.headers.get("Content-Type", "") else None

    @property
    def text(self) -> str:
        return self.content.decode(errors="replace").strip()


class Agent:
    """The connections to an agent. ``http.client`` needs a fraction of the CPU time of httpx."""

    def __init__(self, deployment: Deployment, token: str = ROOT) -> None:
        self.deployment = deployment
        self.token = token
        self.channel = grpc.insecure_channel(deployment.grpc_address)
        self._connection = http.client.HTTPConnection(deployment.http_address, timeout=SOON_S)

    def close(self) -> None:
        self.channel.close()
        self._connection.close()

    def send(self, request: Http, token: str | None = None) -> Reply:
        body = request.body if isinstance(request.body, bytes | None) else json.dumps(request.body).encode()
        headers = {"X-Consul-Token": self.token if token is None else token}
        self._connection.request(request.route.split()[0], request.target, body, headers)
        response = self._connection.getresponse()
        return Reply(response.status, response.headers, response.read(), [self.get(path) for path in request.also])

    def get(self, path: str) -> Any:
        reply = self.send(Http(f"GET {path}"))
        assert reply.status in (200, 404), f"{path}: {reply.text}"
        return reply.body

    def stub(self, method: str, kind: str) -> Any:
        response = GetMessageClass(METHODS[method].output_type)
        return getattr(self.channel, kind)(f"/rostra.v1.{method}", lambda request: request.SerializeToString(), response.FromString)

    def metadata(self, token: str | None = None) -> list[tuple[str, str]]:
        return [("x-consul-token", self.token if token is None else token)]

    def call(self, method: str, request: Any, token: str | None = None) -> Any:
        """Returns all parts and pages as one response. The result of a watch is its initial state."""
        whole = GetMessageClass(METHODS[method].output_type)()
        options = {"timeout": SOON_S, "metadata": self.metadata(token)}
        if METHODS[method].server_streaming:
            stream = self.stub(method, "unary_stream")(request, **options)
            for part in stream:
                whole.MergeFrom(part)
                if "/Watch" in method and not getattr(part, "more", False):
                    break
            stream.cancel()
            return whole
        while True:
            page = self.stub(method, "unary_unary")(request, **options)
            whole.MergeFrom(page)
            if not (getattr(request, "paged", False) and page.next):
                return whole
            request = copy_of(request)
            request.after = page.next
