"""The repository stands alone: what its pages and comments point to is in it. ``tests/process/test_pages.py`` runs the pages."""

import importlib
import posixpath
import re
import subprocess
from collections import Counter
from functools import cache
from itertools import product
from pathlib import Path

import pytest

from rostra.dns.core.names import KINDS
from rostra.v1.command_pb2 import StateFrame

ROOT = Path(__file__).parents[2]
FENCED = re.compile(r"^(```+).*?^\1$", re.DOTALL | re.MULTILINE)
LINK = re.compile(r"""(?:\]\(|\b(?:src|srcset)=")(?!\w+:)([^)"\s]+)""")
PAGE = re.compile(r"(?<![\w/.-])docs/[\w/.-]+\.md(?:#[\w-]+)?")
OUTSIDE = re.compile(r"\.\./shared\b|STYLE\.md|consul-kv\.md")
PUBLIC = re.findall(r"`(rostra[\w.*]*)`", "".join(re.findall(r"(?m)^\|[^|]*", (ROOT / "docs/reference/python.md").read_text())))


@cache
def texts() -> dict[str, str]:
    """The tracked files that are text, except this one."""
    if not (ROOT / ".git").exists():
        pytest.skip("not a checkout of the repository")
    try:
        names = subprocess.run(["git", "ls-files", "-z"], cwd=ROOT, capture_output=True, text=True, check=True).stdout.split("\0")
    except (OSError, subprocess.CalledProcessError) as error:
        pytest.skip(f"git does not list the files: {error}")
    files = {name: (ROOT / name).read_bytes() for name in names if (ROOT / name).is_file() and ROOT / name != Path(__file__)}
    return {name: data.decode(errors="replace") for name, data in files.items() if b"\0" not in data}


@cache
def anchors(page: Path) -> set[str]:
    """The anchors that GitHub gives to the headings. A repeated one gets a number."""
    headings = re.findall(r"(?m)^#+ (.+)$", FENCED.sub("", page.read_text()))
    counts = Counter(re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings)
    return {f"{anchor}-{number}" if number else anchor for anchor, count in counts.items() for number in range(count)}


def exists(target: str, page: Path) -> bool:
    path, _, anchor = target.partition("#")
    file = (page.parent / path).resolve() if path else page
    return file.is_relative_to(ROOT.resolve()) and file.exists() and (not anchor or anchor in anchors(file))


def test_no_file_names_something_outside_of_the_repository() -> None:
    assert [(name, found) for name, text in texts().items() for found in OUTSIDE.findall(text)] == []


def test_every_link_of_a_page_leads_to_a_file_and_a_heading() -> None:
    links = [(name, target) for name, text in texts().items() if name.endswith(".md") for target in LINK.findall(FENCED.sub("", text))]
    assert ("README.md", "docs/tutorial.md") in links
    assert [(name, target) for name, target in links if not exists(target, ROOT.resolve() / name)] == []


def test_every_page_that_a_comment_or_message_names_exists() -> None:
    named = [(name, target) for name, text in texts().items() for target in PAGE.findall(text)]
    assert [(name, target) for name, target in named if not exists(target, ROOT / "README.md")] == []


def test_every_section_of_the_wire_format_that_a_comment_names_exists() -> None:
    sections = set(re.findall(r"(?m)^#+ (\d+(?:\.\d+)?)", texts()["docs/design/gossip-wire.md"]))
    cited = " ".join(found for text in texts().values() for found in re.findall(r"gossip-wire sections? ((?:[\d., ]|and)+)", text))
    assert set() < set(re.findall(r"\d+(?:\.\d+)?", cited)) <= sections


def test_the_index_names_every_page() -> None:
    pages = {name for name in texts() if name.startswith("docs/") and name.endswith(".md")}
    indexes = ("docs/README.md", "docs/contributing/README.md")
    named = {posixpath.normpath(f"{posixpath.dirname(index)}/{link}") for index in indexes for link in LINK.findall(texts()[index])}
    assert pages - named == {"docs/README.md", "docs/package.md"}


def test_the_table_of_records_has_all_that_a_snapshot_stores() -> None:
    section = texts()["docs/architecture.md"].split("## The records")[1].split("\n## ")[0]
    framing = {"preamble", "trailer", "staged", "key_batch"}
    assert set(re.findall("`([a-z_]+)`", section)) == set(StateFrame.DESCRIPTOR.fields_by_name) - framing


def test_the_table_of_ports_has_each_setting_with_its_flag_and_default() -> None:
    generated = texts()["docs/reference/configuration.md"]
    settings = re.findall(r"(?m)^\| (`ports\.\w+`) \| (.*?) \|.*?\| `(-?\d+)` \|", generated)
    rows = re.findall(r"(?m)^\| (\S+) \|(.*)\| (`\S+`), (`ports\.\w+`) \|$", texts()["docs/guides/operate/requirements.md"])
    assert settings
    assert {(key, flag, "-1" if "off by default" in text else port) for port, text, flag, key in rows} == set(settings)


def test_the_table_of_dns_names_has_every_kind_of_name() -> None:
    assert set(re.findall(r"(?m)^\| `[\w.-]+\.(\w+)\.consul`", texts()["docs/reference/dns.md"])) == set(KINDS)


@pytest.mark.parametrize("name", PUBLIC)
def test_a_public_module_can_be_imported(name: str) -> None:
    package = importlib.import_module(name.removesuffix(".*"))
    if name.endswith(".*"):
        for file in Path(package.__path__[0]).glob("*_pb2*.py"):
            importlib.import_module(f"{package.__name__}.{file.stem}")


def test_guides_and_examples_import_only_public_modules() -> None:
    shown = [
        text for name, text in texts().items() if name.startswith(("README.md", "docs/guides/", "docs/tutorial", "examples/", "deploy/"))
    ]
    shown.remove(texts()["deploy/docker/entrypoint"])  # It is part of the product, not an example.
    imported = {name for text in shown for name in re.findall(r"(?m)^ *(?:from|import) (rostra[\w.]*)", text)}
    assert {re.sub(r"^rostra\.v1\b.*", "rostra.v1.*", name) for name in imported} - set(PUBLIC) == set()


def test_the_table_of_programs_has_the_versions_that_are_installed() -> None:
    pin = re.compile(r"(@?[a-z][\w/-]*)(?:\[\w+\])?(?:==?|@)(\d+\.[\d.]+)")
    helpers = {("psycopg", "3.3.11"), ("py-consul", "1.9.0")}  # only Patroni and Ansible use these
    rows = re.findall(r"(?m)^\| `([^`]+)`[^|]*\| (\d[^|]*) \|.*\| `([^`]+)` \|$", texts()["tests/README.md"])
    listed = {(script, name, version) for name, versions, script in rows for version in re.findall(r"\d[\d.]+", versions)}
    scripts = {name: text for name, text in texts().items() if re.fullmatch(r"tests/interop/\w+/install", name)}
    pinned = {(script, *found) for script, text in scripts.items() for found in pin.findall(text) if found not in helpers}
    assert "nomad" in {name for _, name, _ in pinned}
    assert {each for each in pinned - listed if each[1] != "version"} == set()
    assert {(script, name, version) for script, name, version in listed if version not in texts()[script]} == set()


def test_operators_are_given_the_versions_that_the_tests_run() -> None:
    rows = re.findall(r"(?m)^\| ([^|]+) \| (\d[^|]*) \|", texts()["tests/README.md"])
    tested = {pair for names, versions in rows for pair in product(re.findall(r"[\w@/-]+", names), re.findall(r"\d[\d.]+", versions))}
    table = texts()["docs/guides/operate/programs.md"].split("## Tested versions")[1].split("\n\n| ")[1].split("\n\n")[0]
    named = set(re.findall(r"([\w@/-]+)`? (\d+\.[\d.]+)", table))
    assert {"nomad", "Envoy"} <= {name for name, _ in named}
    assert named - tested == set()


def test_the_table_of_deployments_names_each_file():
    table = texts()["deploy/README.md"].split("\n## All deployments")[1].split("\n## ")[0]
    files = [file for pattern in ("docker/compose*", "systemd/*.service", "systemd/*.target") for file in (ROOT / "deploy").glob(pattern)]
    assert [file.name for file in files if f"`{file.name}`" not in table] == []
