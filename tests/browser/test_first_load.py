"""What a browser loads before a page can be read, also behind a proxy that serves the console below a path of its own."""

import socket
import threading
from collections.abc import Iterator
from contextlib import suppress
from socketserver import StreamRequestHandler, ThreadingTCPServer

import pytest
from playwright.sync_api import BrowserContext, Route, expect

from tests.support.pressure import stretched

from ..process.harness.deployment import Deployment
from .conftest import HOST, visiting
from .visitor import Visitor

PREFIX = "/tools/consul"
MOST_TRIES = 10
LATE_S = 10.0
"""Twice the time after which ``style.css`` shows the message."""


@pytest.mark.parametrize(
    ("path", "asked"),
    [
        ("", "now"),
        ("dc1/services", "services"),
        ("dc1/services?state=critical&q=w%20e~*", "services"),
        ("dc1/services/web", "instances"),
        ("dc1/services/web/instances/app-3/web-3", "instances"),
        ("dc1/nodes", "nodes"),
        ("dc1/nodes/app-1", "instances"),
    ],
)
def test_the_page_has_its_first_answer_and_does_not_ask_for_it(visitor: Visitor, path: str, asked: str) -> None:
    """Fails if a module in ``static/pages`` and ``rostra.gateway.console.initial_data`` disagree about the request."""
    requests: list[str] = []
    visitor.page.on("request", lambda request: requests.append(request.url))
    for _ in range(MOST_TRIES):
        requests.clear()
        if 'id="first"' in visitor.open(path).text():
            break  # else a busy machine had no response in time
    expect(visitor.page.locator("main .content")).to_be_visible()
    # The page of an instance also asks for one row of its service, to see how many there are.
    assert not [url for url in requests if f"/v1/console/{asked}?" in url and not url.endswith("&limit=1")]


def test_the_page_is_complete_and_what_it_asks_for_later_is_fetched_again(visitor: Visitor) -> None:
    """When the machine's network changes, a browser gives up each request that waits for a connection."""
    lost: set[str] = set()

    def lose_once(route: Route) -> None:
        address = route.request.url.partition("?")[0]
        if address in lost or route.request.is_navigation_request():
            route.continue_()
        else:
            lost.add(address)
            route.abort()

    visitor.allow("Failed to load resource")
    visitor.page.route("**/*", lose_once)
    visitor.open("dc1/services")
    expect(visitor.page.get_by_role("table")).to_have_css("border-collapse", "collapse")
    expect(visitor.page.locator("header .status a")).to_be_visible()
    expect(visitor.page.locator("header")).to_contain_text("live")
    visitor.click("Cluster")
    expect(visitor.page.get_by_role("heading", name="Cluster", level=1)).to_be_visible()
    names = {address.rpartition("/")[2] for address in lost}
    assert names >= {"datacenters", "cluster", "watch", "cluster.js"}
    assert not names & {"services.js", "style.css"}


def test_a_page_that_cannot_start_says_so(visitor: Visitor) -> None:
    def change_script(route: Route) -> None:
        """Then the page's policy forbids it."""
        response = route.fetch()
        route.fulfill(response=response, body=response.text().replace("start(head, gate);", "start(head, gate); "))

    visitor.allow("Content Security Policy")
    visitor.page.route("**/ui/", change_script)
    visitor.page.goto(visitor.console)
    again = visitor.page.get_by_role("link", name="Reload")
    expect(again).to_be_hidden()
    expect(again).to_be_visible(timeout=stretched(LATE_S) * 1000)
    visitor.page.unroute("**/ui/")
    again.click()
    expect(visitor.page.get_by_role("heading", level=1)).to_be_visible()


class Proxy(StreamRequestHandler):
    """Passes one request on, without ``PREFIX`` and with another ``Host``."""

    def handle(self) -> None:
        line = self.rfile.readline().decode().replace(f" {PREFIX}/", " /", 1)
        head = [line, f"Host: {self.server.agent}\r\n", "Connection: close\r\n"]
        while (line := self.rfile.readline().decode()) not in ("\r\n", ""):
            if not line.lower().startswith(("host:", "connection:")):
                head.append(line)
        host, _, port = self.server.agent.rpartition(":")
        with socket.create_connection((host, int(port))) as agent, suppress(OSError):
            agent.sendall("".join([*head, "\r\n"]).encode())
            while part := agent.recv(65536):
                self.wfile.write(part)


@pytest.fixture
def proxied(tabs: BrowserContext, agent: Deployment) -> Iterator[Visitor]:
    """A tab on the console behind the proxy."""
    server = ThreadingTCPServer((HOST, 0), Proxy)
    server.daemon_threads = True
    server.block_on_close = False
    server.agent = agent.http_address
    threading.Thread(target=server.serve_forever, daemon=True).start()
    with server, visiting(tabs, f"{HOST}:{server.server_address[1]}", f"{PREFIX}/ui/") as found:
        yield found
        server.shutdown()


def test_behind_a_proxy_with_a_prefix_every_page_is_reached(proxied: Visitor) -> None:
    proxied.open("dc1/services/web/instances/app-3/web-3/health-checks")
    proxied.click("Services")
    proxied.click("web")
    expect(proxied.page).to_have_url(f"{proxied.console}dc1/services/web")
    proxied.page.reload()
    expect(proxied.page.get_by_role("heading", level=1)).to_contain_text("web")
    expect(proxied.page.locator("header")).to_contain_text("live")


def test_the_settings_lead_to_the_list_of_endpoints(proxied: Visitor) -> None:
    proxied.open("setting")
    proxied.click("API reference")
    expect(proxied.page.get_by_role("heading", level=1)).to_contain_text("rostra")
    expect(proxied.page.get_by_role("link", name="/v1/catalog/nodes", exact=True)).to_be_visible()
