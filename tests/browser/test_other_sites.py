"""No page of another site can write to an agent, by any way that a browser has. The agent takes a write without ``Origin`` for that of a
program, so this shows that a browser always sends it."""

import http.client
import threading
from collections.abc import Iterator
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

import pytest
from playwright.sync_api import Browser

from tests.support.waiting import eventually

from ..process.harness.defaults import SOON_S
from ..process.harness.deployment import Deployment
from .conftest import HOST, OTHER_SITE, REBOUND, SHORT_NAME, console_agent

POLICIES = (
    "no-referrer", "no-referrer-when-downgrade", "origin", "origin-when-cross-origin", "same-origin", "strict-origin",
    "strict-origin-when-cross-origin", "unsafe-url",
)  # fmt: skip
WRITE = """async agent => {
  const ways = [], body = () => JSON.stringify({Name: ways.at(-1), Service: {Service: "web"}});
  const url = way => (ways.push(way), `${agent}/v1/query?way=${way}`);
  const redirected = way => `/redirect?to=${encodeURIComponent(url(way))}`;
  const add = (tag, fields, parent = document.body) => parent.appendChild(Object.assign(document.createElement(tag), fields));
  const send = (target, options) => fetch(target, {method: "POST", body: body(), ...options}).catch(() => {});
  const script = way => `fetch("${url(way)}", {method: "POST", mode: "no-cors", body: '${body()}'})`;
  const submit = (action, enctype, rel = "") => {
    const form = add("form", {method: "POST", action, enctype, rel, target: add("iframe", {name: `frame${ways.length}`}).name});
    add("input", {name: body().slice(0, -3), value: '"}}'}, form);  // as text/plain, this is JSON
    form.submit();
  };

  await send(url("fetch"));
  await send(url("no-cors"), {mode: "no-cors"});
  await send(url("no-referrer"), {mode: "no-cors", referrer: "", referrerPolicy: "no-referrer"});
  await send(url("keepalive"), {mode: "no-cors", keepalive: true, credentials: "omit"});
  await send(url("emptied-headers"), {mode: "no-cors", headers: {"Origin": "", "Accept-Language": "", "Sec-Fetch-Mode": "cors"}});
  await send(redirected("redirected-fetch"), {mode: "no-cors"});
  for (const method of ["PUT", "DELETE"]) await send(url(method).replace("/query", "/kv/key"), {method});
  const request = new XMLHttpRequest();
  request.open("POST", url("XMLHttpRequest"));
  request.send(body());
  navigator.sendBeacon(url("beacon"), body());
  navigator.sendBeacon(redirected("redirected-beacon"), body());
  submit(url("text-form"), "text/plain");
  submit(url("encoded-form"), "application/x-www-form-urlencoded");
  submit(url("multipart-form"), "multipart/form-data");
  submit(url("noreferrer-form"), "text/plain", "noreferrer");
  submit(redirected("redirected-form"), "text/plain");
  add("a", {href: "/empty", ping: url("ping"), target: add("iframe", {name: "pinged"}).name}).click();
  new Worker(URL.createObjectURL(new Blob([script("worker")])));
  add("iframe", {sandbox: "allow-scripts", srcdoc: `<script>${script("sandbox")}</script>`});
  add("iframe", {src: `data:text/html,<script>${encodeURIComponent(script("data-url"))}</script>`});
  add("iframe", {src: `/violation?to=${encodeURIComponent(url("csp-report"))}`});
  return ways;
}"""


class Site(ThreadingHTTPServer):
    """Serves pages, and passes requests for ``/v1`` to the agent unchanged. To a browser, that is a name whose address has changed.
    ``seen`` has the way, the method, the header ``Origin`` and the agent's status of each."""

    def __init__(self) -> None:
        super().__init__((HOST, 0), Handler)
        self.agent: Deployment
        self.seen: list[tuple[str, str, str | None, int]] = []


class Handler(BaseHTTPRequestHandler):
    server: Site

    def answer(self) -> None:
        url = urlsplit(self.path)
        query = {name: values[0] for name, values in parse_qs(url.query).items()}
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        status, headers, page = 200, {"Content-Type": "text/html", "Referrer-Policy": query.get("policy", "no-referrer")}, "<body>"
        if url.path.startswith("/v1/"):
            with closing(http.client.HTTPConnection(self.server.agent.http_address, timeout=60)) as agent:
                agent.request(self.command, self.path, body, dict(self.headers))
                response = agent.getresponse()
                status, headers, page = response.status, dict(response.headers), response.read().decode(errors="replace")
            self.server.seen.append((query["way"], self.command, self.headers["Origin"], status))
        elif url.path == "/redirect":
            status, headers = 307, {"Location": query["to"]}
        elif url.path == "/violation":
            headers["Content-Security-Policy"], page = f"script-src 'none'; report-uri {query['to']}", "<script>0</script>"
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(page.encode())

    do_GET = do_HEAD = do_POST = do_PUT = do_DELETE = do_OPTIONS = answer  # noqa: N815 (the names of the base class)

    def log_message(self, *arguments: object) -> None:
        pass


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with Site() as site:
        site.agent = console_agent(tmp_path_factory.mktemp("sites"))
        threading.Thread(target=site.serve_forever, daemon=True).start()
        try:
            site.agent.start()
            yield site
        finally:
            site.shutdown()
            site.agent.stop()


def try_every_way(browser: Browser, site: Site, page_host: str, agent_host: str, policy: str) -> list[tuple[str, str, str | None, int]]:
    """Returns the writes that arrived. Of some ways, only the browser's preflight request arrives."""
    site.seen.clear()
    with browser.new_context(locale="en-GB") as context:
        page = context.new_page()
        page.goto(f"http://{page_host}:{site.server_port}/?policy={policy}")
        ways = set(page.evaluate(WRITE, f"http://{agent_host}:{site.server_port}"))

        def have_arrived() -> bool:
            page.evaluate("0")  # Playwright holds new workers and frames back until it is called
            assert ways == {way for way, *_ in site.seen}
            return True

        eventually(have_arrived, SOON_S)
    return [each for each in site.seen if each[1] != "OPTIONS"]


@pytest.mark.parametrize("policy", POLICIES)
@pytest.mark.parametrize(
    ("page_host", "agent_host"), [(REBOUND, REBOUND), (OTHER_SITE, REBOUND), (OTHER_SITE, HOST), (OTHER_SITE, SHORT_NAME)]
)
def test_every_write_has_an_origin_and_is_refused(browser: Browser, site: Site, page_host: str, agent_host: str, policy: str) -> None:
    before = site.agent.api.get("/v1/query").json()
    writes = try_every_way(browser, site, page_host, agent_host, policy)
    assert len(writes) >= 18
    assert [(way, origin, status) for way, _, origin, status in writes if origin is None or status != 403] == []
    assert site.agent.api.get("/v1/query").json() == before


def test_the_same_requests_do_write_from_a_page_of_the_agent(browser: Browser, site: Site) -> None:
    done = {way for way, _, _, status in try_every_way(browser, site, HOST, HOST, "origin") if status == 200}
    assert done >= {"fetch", "no-cors", "PUT", "DELETE", "XMLHttpRequest", "beacon", "text-form", "redirected-form", "worker"}


def test_a_rebound_page_reads_nothing(browser: Browser, site: Site) -> None:
    with browser.new_context(locale="en-GB") as context:
        page = context.new_page()
        page.goto(f"http://{REBOUND}:{site.server_port}/")
        for options in ({}, {"method": "HEAD"}, {"headers": {"Accept-Language": "", "Sec-Fetch-Mode": "cors"}}):
            assert page.evaluate("async options => (await fetch('/v1/agent/self?way=read', options)).status", options) == 403
