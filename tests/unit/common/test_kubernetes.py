"""The client for Kubernetes, with responses that the real API server gives only rarely."""

import asyncio
import json
from base64 import b64decode
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest

from rostra.common.kubernetes import api
from rostra.common.kubernetes.api import Api, Expired
from rostra.common.net.proxies import proxy_for
from rostra.errors import Unavailable

EMPTY = b'HTTP/1.1 200 OK\r\n\r\n{"metadata": {"resourceVersion": "1"}, "items": null}'
SILENCE = b"silence"


@pytest.mark.ci
@pytest.mark.parametrize(
    ("server", "no_proxy", "is_direct"),
    [
        ("10.96.0.1", "", False),
        ("10.96.0.1", "a.test, 10.96.0.0/12", True),
        ("10.112.0.1", "10.96.0.0/12", False),
        ("10.96.0.1", "10.96.0.1:443", True),
        ("10.96.0.1:6443", "10.96.0.1:443", False),
        ("[fd00::1]", "10.0.0.0/8,fd00::/8", True),
        ("[fd00::1]", "[fd00::1]:443", True),
        ("127.0.0.2:6443", "", True),
        ("[::1]", "", True),
        ("localhost", "", True),
        ("localhost.", "", True),
        ("[::ffff:127.0.0.1]", "", True),
        ("api.a.test", "A.test", True),
        ("api.a.test", "*.a.test", True),
        ("a.test", ".a.test", False),
        ("aa.test", "a.test,,[,b:c", False),
        ("a.test", "*", True),
    ],
)
def test_the_proxy_is_chosen_as_kubectl_does(server: str, no_proxy: str, is_direct: bool) -> None:
    environment = {"https_proxy": "proxy.test:3128", "HTTP_PROXY": "other.test", "NO_PROXY": no_proxy}
    assert proxy_for(urlsplit(f"https://{server}"), environment) == ("" if is_direct else "http://proxy.test:3128")


class Server:
    """Gives each request the next of ``responses``."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.url = ""
        self.responses: list[bytes] = []
        self.requests: list[str] = []

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.requests.append((await reader.readuntil(b"\r\n\r\n")).decode())
        response = self.responses.pop(0)
        writer.write(response.removesuffix(SILENCE))
        if response.endswith(SILENCE):
            await reader.read()
        writer.close()

    def client(self, user: Any = None, **cluster: Any) -> Api:
        document = {
            "current-context": "a",
            "contexts": [{"name": "a", "context": {"cluster": "c", "user": "u"}}],
            "clusters": [{"name": "c", "cluster": {"server": self.url, "insecure-skip-tls-verify": True, **cluster}}],
            "users": [{"name": "u", "user": user}],
        }
        (self.directory / "config").write_text(json.dumps(document, indent="\t"))
        return Api(str(self.directory / "config"))

    @property
    def tokens(self) -> list[str]:
        return [each.partition("Bearer ")[2].partition("\r")[0] for each in self.requests]


@pytest.fixture
async def server(tmp_path: Path) -> AsyncIterator[Server]:
    server = Server(tmp_path)
    async with await asyncio.start_server(server.serve, "127.0.0.1", 0) as listener:
        server.url = f"http://127.0.0.1:{listener.sockets[0].getsockname()[1]}"
        yield server


async def listed(client: Api) -> list[Any]:
    return [item async for items, _ in client.pages("/things", {}, dict) for item in items]


def stream(*events: tuple[str, Any], end: bytes = b"0\r\n\r\n") -> bytes:
    """In chunks that divide the lines."""
    body = "".join(json.dumps({"type": kind, "object": item}) + "\n" for kind, item in events).encode()
    chunks = (body[offset : offset + 50] for offset in range(0, len(body), 50))
    return b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n" + b"".join(b"%x\r\n%s\r\n" % (len(each), each) for each in chunks) + end


def thing(version: int) -> dict[str, Any]:
    return {"metadata": {"resourceVersion": str(version)}}


@pytest.mark.ci
async def test_a_watch_passes_on_changes_and_ends_with_the_version_of_a_bookmark(server: Server) -> None:
    server.responses = [stream(("ADDED", thing(2)), ("DELETED", thing(3)), ("BOOKMARK", thing(9)))]
    seen: list[object] = []
    assert await server.client().watch("/things", {}, dict, "1", lambda *change: seen.append(change)) == "9"
    assert seen == [(thing(2), True), (thing(3), False)]
    assert "allowWatchBookmarks=true&resourceVersion=1&" in server.requests[0]


@pytest.mark.parametrize(
    ("response", "error", "text"),
    [
        (stream(("ERROR", {"code": 410, "message": "too old"}), end=SILENCE), Expired, "410: too old"),
        (b'HTTP/1.1 410 Gone\r\n\r\n{"message": "too old"}', Expired, "410: too old"),
        (b"HTTP/1.1 502 Bad Gateway\r\n\r\n<html>", Unavailable, "502: Bad Gateway"),
        (stream(("ADDED", 5)), Unavailable, "invalid response from Kubernetes"),
        (stream(("ADDED", "x" * 2000)), Unavailable, "exceeds the limit of 1000 bytes"),
        (b"SSH-2.0\r\n", Unavailable, "malformed"),
    ],
)
async def test_a_watch_that_fails_says_why(server: Server, monkeypatch: pytest.MonkeyPatch, response: bytes, error: Any, text: str) -> None:
    monkeypatch.setattr(api, "MAX_BYTES", 1000)
    server.responses = [response]
    with pytest.raises(Unavailable, match=text) as caught:
        await server.client().watch("/things", {}, dict, "1", lambda *_: None)
    assert caught.type is error


async def test_a_silent_connection_is_a_failure(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(api, "WATCH_S", 0)
    monkeypatch.setattr(api, "TIMEOUT_S", 0.3)
    server.responses = [stream(end=SILENCE)]
    with pytest.raises(Unavailable, match="did not respond within"):
        await server.client().watch("/things", {}, dict, "1", lambda *_: None)


async def test_the_file_of_a_token_is_read_for_each_request(server: Server) -> None:
    client, server.responses = server.client({"tokenFile": "token"}), [EMPTY, EMPTY]
    for token in ("old", "new"):
        (server.directory / "token").write_text(token)
        await listed(client)
    assert server.tokens == ["old", "new"]


async def test_a_plugin_gets_the_cluster_and_runs_again_only_when_its_token_is_refused(server: Server) -> None:
    script = f"""cd '{server.directory}'; echo "$KUBERNETES_EXEC_INFO" >> runs; echo '{{"status": {{"token": "'$(wc -l < runs)'"}}}}'"""
    extensions = [{"name": "client.authentication.k8s.io/exec", "extension": {"audience": "a"}}]
    client = server.client({"exec": {"command": "sh", "args": ["-c", script], "provideClusterInfo": True}}, extensions=extensions)
    server.responses = [EMPTY, EMPTY, b"HTTP/1.1 401 Unauthorized\r\n\r\n", EMPTY]
    for _ in range(3):
        await listed(client)
    assert server.tokens == ["1", "1", "1", "2"]
    cluster = json.loads((server.directory / "runs").read_text().splitlines()[0])["spec"]["cluster"]
    assert cluster == {"server": server.url, "insecure-skip-tls-verify": True, "config": {"audience": "a"}}


async def test_the_proxy_of_a_kubeconfig_gets_its_password_and_never_the_token(server: Server) -> None:
    proxy = server.url.replace("//", "//me:p%40ss@")
    server.responses = [b"HTTP/1.1 403 Forbidden\r\n\r\n"]
    with pytest.raises(Unavailable, match=r"the proxy 127\.0\.0\.1 returned status 403 Forbidden"):
        await listed(server.client({"token": "s3cret"}, server="https://api.test", **{"proxy-url": proxy}))
    (request,) = server.requests
    assert request.startswith("CONNECT api.test:443 ")
    assert (b64decode(request.partition("Basic ")[2]), server.tokens) == (b"me:p@ss", [""])


@pytest.mark.parametrize(
    ("user", "cluster", "text"),
    [
        (None, {"proxy-url": "socks5://me:s3cret@127.0.0.1"}, "the proxy must be a URL"),
        (None, {"server": "https://127.0.0.1:s3cret"}, "the cluster's server address must be a URL"),
        ({"token": ["s3cret"]}, {}, "contains a malformed value"),
    ],
)
async def test_a_wrong_kubeconfig_is_named_without_its_secrets(server: Server, user: Any, cluster: dict[str, str], text: str) -> None:
    with pytest.raises(Unavailable, match=text) as caught:
        await listed(server.client(user, **cluster))
    assert "s3cret" not in str(caught.value)


@pytest.mark.parametrize("end", [b"", b'50\r\n{"type": "ADD'])
async def test_a_cut_watch_resumes_after_its_last_whole_event_but_a_cut_list_fails(server: Server, end: bytes) -> None:
    server.responses = [stream(("ADDED", thing(2)), end=end)] * 2
    assert await server.client().watch("/things", {}, dict, "1", lambda *_: None) == "2"
    with pytest.raises(Unavailable, match="truncated"):
        await anext(server.client().pages("/things", {}, dict))
