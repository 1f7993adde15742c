"""The response that the web console's page contains, so that the browser need not ask for it."""

import asyncio
import json
from collections.abc import Awaitable, Callable

import pytest

from rostra.errors import NoLeader
from rostra.gateway.console import pages
from rostra.gateway.console.initial_data import initial_request
from rostra.gateway.console.pages import Console
from rostra.gateway.http.browsers import BrowserPolicy
from rostra.gateway.http.response import HttpResponse, StreamedResponse, json_response, text_response
from rostra.gateway.settings import ConsoleSettings, GatewaySettings


@pytest.mark.parametrize(
    ("address", "asked"),
    [
        ("", "now?dc=dc1&maintenance=separate&limit=100"),
        ("dc2", "now?dc=dc2&maintenance=separate&limit=100"),
        ("dc2/now", "now?dc=dc2&maintenance=separate&limit=100"),
        ("dc1/services", "services?dc=dc1&maintenance=separate&limit=100"),
        (
            "dc1/services?sort=name&state=critical&q=a+b%26c&unknown=x",
            "services?dc=dc1&q=a+b%26c&state=critical&sort=name&maintenance=separate&limit=100",
        ),
        ("dc1/services?q=~*%E2%82%AC", "services?dc=dc1&q=%7E*%E2%82%AC&maintenance=separate&limit=100"),
        ("dc1/services/web", "instances?dc=dc1&service=web&limit=100"),
        ("dc1/services/web/tags", "instances?dc=dc1&service=web&limit=100"),
        ("dc1/services/-?service=a%2F%2Fb", "instances?dc=dc1&service=a%2F%2Fb&limit=100"),
        ("dc1/services/web/instances/n1/web-1", "instances?dc=dc1&service=web&node=n1&id=web-1&limit=100"),
        ("dc1/services/web/instances/n1/web-1/metadata", "instances?dc=dc1&service=web&node=n1&id=web-1&limit=100"),
        ("dc1/services/web/n1/web-1", "instances?dc=dc1&service=web&node=n1&id=web-1&limit=100"),
        ("dc1/services/web/n1/web-1/addresses", "instances?dc=dc1&service=web&node=n1&id=web-1&limit=100"),
        ("dc1/nodes", "nodes?dc=dc1&limit=100"),
        ("dc1/nodes/n1/metadata", "instances?dc=dc1&node=n1&limit=100"),
        *((other, None) for other in ("setting", "dc1/kv/a/b", "dc1/map", "dc1/acls/tokens", "dc1/services/a/b/c/d/e/f")),
    ],
)
def test_each_page_begins_with_one_list(address: str, asked: str | None) -> None:
    path, _, query = address.partition("?")
    initial = initial_request(path, query, "dc1")
    assert (f"{initial.list}?{initial.query}" if initial.list else None) == asked


async def page_with(ask: Callable[[str, str], Awaitable[HttpResponse | None]]) -> str:
    settings = GatewaySettings(console=ConsoleSettings(enabled=True))
    console = Console(settings, BrowserPolicy((), (), ()), ask, has_acl=False)
    response = await console.handle("GET", b"/ui/dc1/services", b"q=a", {})
    assert isinstance(response, StreamedResponse)
    return b"".join([part async for part in response.chunks]).decode()


async def test_the_page_contains_request_and_response() -> None:
    async def ask(path: str, query: str) -> HttpResponse:
        return json_response(json.dumps({"path": path, "query": query, "name": "</script><script>"}).encode())

    page = await page_with(ask)
    assert page.count("</script>") == 5
    first = json.loads(page.partition('id="first">')[2].partition("</script>")[0])
    assert first == {
        "path": "/v1/console/services?dc=dc1&q=a&maintenance=separate&limit=100",
        "answer": {"path": "/v1/console/services", "query": "dc=dc1&q=a&maintenance=separate&limit=100", "name": "</script><script>"},
    }


async def refused(path: str, query: str) -> HttpResponse:
    return text_response(403, "Permission denied")


async def unserved(path: str, query: str) -> None:
    return None


async def failing(path: str, query: str) -> HttpResponse:
    raise NoLeader


async def endless(path: str, query: str) -> HttpResponse:
    return await asyncio.get_running_loop().create_future()


@pytest.mark.ci
@pytest.mark.parametrize("ask", [refused, unserved, failing, endless])
async def test_without_an_answer_the_page_comes_all_the_same(
    ask: Callable[[str, str], Awaitable[HttpResponse | None]], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pages, "INITIAL_DATA_TIMEOUT_S", 0.01)
    assert 'id="first"' not in await page_with(ask)
