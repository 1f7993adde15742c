"""The site of the manual, as ``docs/site/build.py`` builds it, served below a path."""

import shutil
import subprocess
import sys
import threading
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.support.pressure import stretched
from tests.support.proxies import with_proxies

from .conftest import HOST

ROOT = Path(__file__).parents[2]
REPOSITORY = "https://git.example/rostra"
WITH_DIAGRAMS = sorted(str(page.relative_to(ROOT / "docs")) for page in ROOT.glob("docs/**/*.md") if "```mermaid" in page.read_text())
# The theme draws into closed shadow roots, in which no locator finds anything.
OPEN_SHADOWS = "{ const p = Element.prototype, f = p.attachShadow; p.attachShadow = function () { return f.call(this, {mode: 'open'}) } }"

pytestmark = pytest.mark.skipif(not shutil.which("npm"), reason="needs npm")


def build(root: Path, out: Path, *flags: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, root / "docs/site/build.py", out, *flags]
    return subprocess.run(command, env=with_proxies(), capture_output=True, text=True, check=False)


@pytest.fixture(scope="module")
def manual(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    directory = tmp_path_factory.mktemp("manual")
    built = build(ROOT, directory / "manual", "-repository", REPOSITORY)
    assert built.returncode == 0, built.stderr
    with ThreadingHTTPServer((HOST, 0), partial(SimpleHTTPRequestHandler, directory=directory)) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://{HOST}:{server.server_port}/manual/"
        server.shutdown()


@pytest.fixture
def reader(browser: Browser, manual: str) -> Iterator[Page]:
    """A tab. A request that leaves the site, a missing file or an error of a script fails the test."""
    faults: list[str] = []
    with browser.new_context(base_url=manual) as context:
        context.set_default_timeout(stretched(15) * 1000)
        context.add_init_script(OPEN_SHADOWS)
        context.on("request", lambda request: request.url.startswith(manual) or faults.append(request.url))
        context.on("response", lambda response: response.status < 400 or faults.append(response.url))
        context.on("weberror", lambda error: faults.append(str(error.error)))
        yield context.new_page()
    assert faults == []


@pytest.mark.parametrize("name", WITH_DIAGRAMS)
def test_every_diagram_is_drawn(reader: Page, name: str) -> None:
    reader.goto(name.replace(".md", ".html"))
    count = (ROOT / "docs" / name).read_text().count("```mermaid")
    reader.locator(".diagram svg[aria-roledescription]").nth(count - 1).wait_for()


def test_the_search_leads_to_a_guide(reader: Page) -> None:
    reader.goto("index.html")
    reader.get_by_role("textbox", name="Search").press_sequentially("dnsmasq")
    reader.locator(".md-search-result a[href*='dns-forwarding']").first.click()
    expect(reader.locator("article.md-content__inner h1")).to_contain_text("DNS")


def first_pages(reader: Page, search_text: str) -> list[str]:
    """The first three pages that the search shows, without ``.html``."""
    field, results = reader.get_by_role("textbox", name="Search"), reader.locator(".md-search-result__item > a:first-child")
    field.fill("")
    field.press("End")  # the theme waits for a key
    outcome = results.or_(reader.locator(".md-search-result__meta", has_text="No matching documents")).first
    outcome.wait_for(state="detached")
    field.fill(search_text)
    field.press("End")
    outcome.wait_for()
    links = results.evaluate_all("links => links.map(link => link.pathname)")
    return [link.removeprefix("/manual/").removesuffix(".html") for link in links[:3]]


@pytest.mark.parametrize(("file", "total", "required"), [("questions.txt", 30, 27), ("topics.txt", 40, 36)])
def test_the_search_finds_everyday_topics(reader: Page, file: str, total: int, required: int) -> None:
    lines = Path(__file__).with_name(file).read_text().splitlines()
    fitting = dict(line.split(": ") for line in lines if not line.startswith("#"))
    reader.goto("index.html")
    found = {search_text: first_pages(reader, search_text) for search_text in fitting}
    missed = {search_text: pages for search_text, pages in found.items() if set(pages).isdisjoint(fitting[search_text].split())}
    print("missed:", missed)
    assert len(fitting) == total
    assert total - len(missed) >= required


def test_the_search_takes_an_unfinished_word_and_another_form_of_a_word(reader: Page) -> None:
    reader.goto("index.html")
    assert "guides/use/dns-forwarding" in first_pages(reader, "dnsma")
    assert "guides/operate/upgrades" in first_pages(reader, "downgrading")
    expect(reader.locator(".md-search-result__terms")).to_have_count(0)  # "Missing: downgrading"


def test_the_search_has_no_internals(reader: Page) -> None:
    locations = [each["location"] for each in reader.request.get("search/search_index.json").json()["docs"]]
    assert "concepts.html" in locations
    internals = ("design/", "contributing/", "benchmarks/", "architecture")
    assert [each for each in locations if each.startswith(internals)] == []


def test_a_link_to_a_source_file_leads_to_the_repository(reader: Page) -> None:
    reader.goto("guides/operate/monitoring.html")
    expect(reader.locator(f"a[href='{REPOSITORY}/blob/HEAD/deploy/monitoring/alerts.yaml']").first).to_be_visible()


def test_a_missing_page_heading_or_source_file_fails_the_build(tmp_path: Path) -> None:
    shutil.copytree(ROOT / "docs/site", tmp_path / "docs/site")
    (tmp_path / "docs/README.md").write_text("# Index\n\n[A page](page.md)\n")
    (tmp_path / "docs" / "page.md").write_text("# Page\n\n[a](no-page.md) [b](README.md#no-heading) [c](../no-file.py)\n")
    built = build(tmp_path, tmp_path / "out")
    assert built.returncode == 1
    assert [name for name in ("no-page", "no-heading", "no-file") if name not in built.stderr] == []


def test_a_directory_with_other_files_is_not_emptied(tmp_path: Path) -> None:
    (tmp_path / "mine").touch()
    assert "neither an empty folder nor an earlier build" in build(ROOT, tmp_path).stderr
    assert (tmp_path / "mine").exists()
