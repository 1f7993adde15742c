"""The web console's page and files, as a browser gets them."""

import gzip
import re
from base64 import b64encode
from collections.abc import AsyncIterator
from hashlib import sha256

import pytest

from rostra.gateway.settings import ConsoleSettings, GatewaySettings

from ..conftest import World
from .pages import Page, resolved

pytestmark = pytest.mark.ci

BROWSER = {"Accept": "text/html,application/xhtml+xml,*/*;q=0.8"}


@pytest.fixture
async def console() -> AsyncIterator[World]:
    """A gateway with its console, for which nothing is set."""
    world = World()
    await world.start(GatewaySettings(console=ConsoleSettings(enabled=True)))
    yield world
    await world.stop()


PATHS = [
    "/ui/",
    "/ui/dc1/services",
    "/ui/dc1/services/web/instances/n1/web-1/health-checks",
    "/ui/dc1/nodes/n1/round-trip-time",
    "/ui/dc1/kv/a//b/edit",
    "/ui/dc1/kv/a%2F%2Fb%2F..%2Fc/edit",
    "/ui/dc1/services/%22%3E%3Cscript%3E?filter=%3Cscript%3E",
    "/ui//evil.example/x",
    "/ui/dc1/acls/tokens",
    "/ui/setting",
    "/ui/assets/services",
]


@pytest.mark.parametrize("path", PATHS)
async def test_every_path_gets_the_page_and_its_addresses_hold_from_there(console: World, path: str) -> None:
    page = Page(await console.get(path, BROWSER))
    assert re.fullmatch(r"/ui/assets/[0-9a-f]{16}/icon\.png", resolved(path, page.links["icon"]))
    assert resolved(path, page.links["a"]) == "/v1/openapi.html"
    assert resolved(path, str(page.settings["base"])) == "/ui/"
    assert (await console.get(f"{resolved(path, str(page.settings['assets']))}pages/node.js")).status == 200
    assert resolved(path, str(page.settings["api"])) == "/"
    for name in ("icon", "a"):
        assert (await console.get(resolved(path, page.links[name]))).status == 200


async def test_the_page_says_what_the_browser_must_know(console: World) -> None:
    page = Page(await console.get("/ui/", BROWSER))
    assert page.settings | {"version": "", "assets": ""} == {
        "base": "./", "api": "./../", "assets": "", "datacenter": "dc1", "node": "n1", "version": "", "read_only": False, "acl": False,
        "acl_report_only": False, "secure_cluster": False, "replica": False, "domain": "consul", "dns_port": 8600, "dashboards": {},
    }  # fmt: skip


async def test_text_of_the_configuration_stays_text() -> None:
    world = World()
    url = "https://dash.example/?q=</script><script>alert(1)</script>&name={{Service.Name}}"
    await world.start(GatewaySettings(console=ConsoleSettings(enabled=True, dashboards={"service": url})))
    page = Page(await world.get("/ui/", BROWSER))
    assert page.settings["dashboards"] == {"service": url}
    assert page.elements.count("script") == 4 + ("first" in page.texts)
    await world.stop()


async def test_files_are_kept_for_ever_and_compressed(console: World) -> None:
    directory = str(Page(await console.get("/ui/")).settings["assets"]).removeprefix(".")
    for name, media_type in (("pages/node.js", "text/javascript; charset=utf-8"), ("icon.png", "image/png")):
        plain = await console.get(f"/ui{directory}{name}")
        packed = await console.get(f"/ui{directory}{name}", {"Accept-Encoding": "gzip, br"})
        assert (plain.status, plain.headers["content-type"]) == (200, media_type)
        assert "immutable" in plain.headers["cache-control"]
        assert (gzip.decompress(packed.body) if "content-encoding" in packed.headers else packed.body) == plain.body
    for name in ("nothing.js", "../pages.py", "app.js", "common.js", "style.css"):
        assert (await console.get(f"/ui{directory}{name}")).status == 404


async def test_a_page_of_another_version_is_loaded_again_when_it_needs_a_script(console: World) -> None:
    """The modules that the script uses may be others there."""
    responses = [await console.get(f"/ui/assets/0123456789abcdef/{name}") for name in ("pages/node.js", "icon.png")]
    assert [(response.status, response.headers["cache-control"]) for response in responses] == [(200, "no-store")] * 2
    assert responses[0].text == "location.reload();\n"


@pytest.mark.parametrize("path", ["/ui/../v1/agent/self", "/ui/%2e%2e/v1/agent/self", "/ui//evil.example/..", "/ui/./x"])
async def test_dots_lead_nowhere(console: World, path: str) -> None:
    """Browsers resolve them before they ask; only programs send them."""
    assert "app" in Page(await console.get(path)).texts


@pytest.mark.parametrize("path", ["", "dc1/nodes/n1", "dc1/kv/a/b", "setting"])
@pytest.mark.parametrize("encoding", ["gzip", "identity"])
async def test_the_page_has_its_scripts_and_its_policy_allows_just_these(console: World, path: str, encoding: str) -> None:
    """Each file more would be a round trip."""
    response = await console.get(f"/ui/{path}", {"Accept-Encoding": encoding})
    text = (gzip.decompress(response.body) if encoding == "gzip" else response.body).decode()
    assert re.findall(r'<(?:script|link)[^>]* (?:src|href)="[^"]*/([^"]+)"', text) == ["icon.png"]
    found = {
        kind: [f"'sha256-{b64encode(sha256(each.encode()).digest()).decode()}'" for each in re.findall(f"{tag}(.*?)</", text, re.DOTALL)]
        for kind, tag in (("script", '<script type="module">'), ("style", "<style>"))
    }
    assert [len(hashes) for hashes in found.values()] == [3, 1]
    policy = response.headers["content-security-policy"]
    for kind, hashes in found.items():
        assert " ".join([f"{kind}-src 'self'", *hashes]) + ";" in policy


async def test_redirects_are_relative(console: World) -> None:
    assert [(await console.get(path, BROWSER)).headers["location"] for path in ("/", "/ui")] == ["ui/", "ui/"]


async def test_programs_get_the_api_page_as_before(console: World) -> None:
    for path, headers in (("/", None), ("/", {"Accept": "*/*"}), ("/v1/openapi.html", BROWSER)):
        response = await console.get(path, headers)
        assert (response.status, "/v1/catalog/nodes" in response.text) == (200, True)


async def test_nothing_can_be_written_there(console: World) -> None:
    for method in ("PUT", "POST", "DELETE", "OPTIONS"):
        assert (await console.ask(method, "/ui/dc1/services")).status == 405
    head = await console.ask("HEAD", "/ui/dc1/services", head_only=True)
    assert (head.status, head.headers["content-type"], head.body) == (200, "text/html; charset=utf-8", b"")


async def test_another_path_leaves_the_usual_one_empty() -> None:
    world = World()
    await world.start(GatewaySettings(console=ConsoleSettings(enabled=True, content_path="/tools/consul/")))
    page = Page(await world.get("/tools/consul/dc1/nodes"))
    assert resolved("/tools/consul/dc1/nodes", page.links["a"]) == "/v1/openapi.html"
    assert (await world.get("/tools/consul")).headers["location"] == "consul/"
    assert (await world.get("/", BROWSER)).headers["location"] == "tools/consul/"
    assert [(await world.get(path)).status for path in ("/ui/", "/tools/", "/tools/consulate")] == [404] * 3
    await world.stop()


@pytest.mark.parametrize("path", ["/ui", "/ui/", "/ui/dc1/services?filter=x"])
async def test_without_the_console_its_path_says_how_to_switch_it_on(world: World, path: str) -> None:
    response = await world.get(path, BROWSER)
    assert (response.status, response.headers["content-type"]) == (404, "text/plain; charset=utf-8")
    assert "-ui" in response.text
    assert "ui_config" in response.text
    assert (await world.get("/", BROWSER)).status == 200
