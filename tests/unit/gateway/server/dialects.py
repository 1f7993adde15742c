"""Random requests in each HTTP dialect, and their expected responses."""

import asyncio
import random
import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from rostra.common.model.catalog import Check, HealthStatus, Node, Registration, Service
from rostra.common.model.keys import KeyOperation, KeyVerb
from rostra.errors import RostraError
from rostra.gateway.http.compression import compressed
from rostra.gateway.http.heads import CONTINUE
from rostra.gateway.http.response import KEEP_ALIVE, KEEP_ALIVE_HTTP10, HttpResponse, encode, error_response
from rostra.gateway.server.listener import HttpListener

from ..conftest import World

PATHS = [
    *(f"/v1/catalog/{each}" for each in ("nodes", "services", "datacenters", "service/web", "service/none", "service/", "service")),
    *(f"/v1/catalog/{each}" for each in ("node/n1", "node/N2", "node/nope", "node-services/n1", "nodes/", "nodes%0A", "se%72vice/w%65b")),
    *(f"/v1/health/{each}" for each in ("node/n1", "checks/web", "service/web", "service/db", "state/any", "state/critical", "state/odd")),
    *("/v1/status/leader", "/v1/agent/members", "/v1/agent/services", "/v1/kv/a", "/v1/acl/tokens", "/nope", "//v1/catalog/nodes"),
    *("/v1/kv/a", "/v1/kv/a/../b", "/v1/kv/none", "/v1/kv/", "/v1/session/list", "/v1/session/info/x"),
    *("/v1/health/service//web", "/v1/health/service/../state/any", "/v1/catalog/service/a%2F%2Fb", "/v1/catalog/node/%FF%FE"),
]
PARAMETERS = [
    *("stale", "consistent", "leader", "pretty", "pretty=false", "cached", "passing", "passing=0", "passing=maybe", "tag=a", "tag=zz"),
    *(
        "node-meta=rack:1",
        "node-meta=x",
        "dc=dc1",
        "dc=dc9",
        "index=0",
        "index=1&wait=1ms",  # a response that never changed may be at 1: then it blocks
        "index=x",
        "wait=1s",
        "wait=1",
        "near=_agent",
        "token=t",
    ),
    *("raw", "keys", "recurse", "separator=/"),
    *("ns=x", "stale=%zz", "%", "tag=a&tag=b", "node-meta=rack:1&node-meta=zone", "max_stale=1s", "x=" + "a" * 3000),
    *("filter=Node==n1", "filter=", "filter=%28", "filter=CheckID+contains+%22c%22", "%00=%FF", "=", "&&"),
]
DATE = re.compile(rb"Date: [^\r]*\r\n")


def fill(world: World) -> None:
    hub = world.hub
    hub.apply(Registration(Node("n1", "127.0.0.1", meta={"rack": "1"}), service=Service("web", "web", tags=("a", "b"), port=80)))
    hub.apply(Registration(Node("n2", "127.0.0.2"), service=Service("db", "db", meta={"k": "v"})))
    hub.apply(Registration(Node("n1", "127.0.0.1", meta={"rack": "1"}), checks=(Check("n1", "c", "c", HealthStatus.WARNING),)))
    hub.apply(KeyOperation(KeyVerb.SET, b"a", b"value"))


def random_target(rng: random.Random) -> str:
    parameters = "&".join(rng.sample(PARAMETERS, rng.choice([0, 0, 1, 1, 2, 3])))
    return rng.choice(PATHS) + (f"?{parameters}" if parameters else "")


@dataclass(frozen=True)
class Dialect:
    """One way to say a request, and what it changes in the response: what comes before it, and what it says of its connection."""

    line: str = "{method} {target} HTTP/1.1"
    headers: tuple[tuple[str, str], ...] = ()
    body: bytes = b""
    before: bytes = b""
    connection: bytes = KEEP_ALIVE

    def says(self, method: str, target: str, headers: Sequence[tuple[str, str]]) -> bytes:
        lines = [self.line.format(method=method, target=target), *(f"{name}: {value}" for name, value in (*headers, *self.headers))]
        return "\r\n".join([*lines, "", ""]).encode() + self.body


CHUNKS = b'1;extension="a b"\r\n{\r\n0001\r\n}\r\n0\r\nX-Trailer: a\r\n\r\n'
DIALECTS = [
    Dialect(),
    Dialect("{method} http://elsewhere:99{target} HTTP/1.1"),
    Dialect("\r\n{method} {target} HTTP/1.1"),
    Dialect("{method} {target} HTTP/1.0", (("Connection", "Keep-Alive"),), connection=KEEP_ALIVE_HTTP10),
    Dialect(headers=(("Connection", "keep-alive"),)),
    Dialect(headers=(("Accept-Language", "*"), ("Sec-Fetch-Mode", "cors"))),
    Dialect(headers=(("X-Consul-Namespace", "x"),)),
    Dialect(headers=(("X-Consul-Namespace", ""), ("Expect", "100-continue"))),
    Dialect(headers=(("Content-Length", "2"),), body=b"{}"),
    Dialect(headers=(("Content-Length", "2"), ("Expect", "100-Continue")), body=b"{}", before=CONTINUE),
    Dialect(headers=(("Transfer-Encoding", "Chunked"),), body=CHUNKS),
    Dialect(headers=(("Transfer-Encoding", "chunked"), ("Expect", "100-continue")), body=CHUNKS, before=CONTINUE),
    Dialect("{method} {target} HTTP/1.0", (("Connection", "keep-alive"), ("Content-Length", "2"), ("Expect", "100-continue")), b"{}",
            connection=KEEP_ALIVE_HTTP10),
]  # fmt: skip


async def expected(listener: HttpListener, dialect: Dialect, method: str, target: str, headers: Sequence[tuple[str, str]]) -> bytes:
    """What the steps answer to a request in that dialect."""
    body = b"{}" if dialect.body else b""
    response = await by_steps(listener, target, method, (*headers, *dialect.headers), body, dialect.connection)
    if method == "HEAD":
        response = response[: response.index(b"\r\n\r\n") + 4]
    return dialect.before + response


async def read_responses(reader: asyncio.StreamReader, count: int) -> list[bytes]:
    """Whole responses, dates masked."""
    responses = []
    for _ in range(count):
        before = b""
        while (head := await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), 60)) == CONTINUE:
            before += head
        length = re.search(rb"Content-Length: (\d+)", head)
        assert length is not None, head
        responses.append(before + DATE.sub(b"", head) + await reader.readexactly(int(length[1])))
    return responses


async def by_steps(
    listener: HttpListener,
    target: str,
    method: str = "GET",
    headers: Sequence[tuple[str, str]] = (("host", "test"),),
    body: bytes = b"",
    connection: bytes = KEEP_ALIVE,
) -> bytes:
    """What the steps answer without a connection and without any shortcut, encoded."""
    head = listener.router.head(method, target.encode(), {name.lower(): value for name, value in reversed(headers)})
    listener.router.prepared.clear()
    try:
        response = (
            listener.rules.refusal(method, head.path, "127.0.0.1", head.headers, is_tls=False)
            or await listener.router.serve_without_route(head)
            or await listener.guard.act_for(head.route, head.request(body, "127.0.0.1"), partial(listener.router.serve, head))
        )
    except RostraError as error:
        response = error_response(error)
    if "accept-encoding" in head.headers:
        response = await compressed(response)
    return DATE.sub(
        b"", encode(HttpResponse(response.status, (*response.headers, *listener.rules.headers), response.body), b"now", connection)
    )
