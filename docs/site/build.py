"""Builds the manual as a static site with search: ``python docs/site/build.py OUT [-repository URL]``.

It needs the dependency group ``site``, and npm for the first build. A link to a missing file or heading fails the build.
The site loads nothing from other hosts. To read it: ``python -m http.server -b 127.0.0.1 -d OUT``.
"""

import argparse
import hashlib
import logging
import os
import posixpath
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit
from xml.etree.ElementTree import Element

from markdown import Extension, Markdown
from markdown.treeprocessors import Treeprocessor
from mkdocs.commands.build import build
from mkdocs.config import load_config
from mkdocs.config.defaults import MkDocsConfig
from mkdocs.exceptions import MkDocsException
from mkdocs.plugins import BasePlugin
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page
from mkdocs.utils import get_relative_url

ROOT = Path(__file__).resolve().parents[2]
# The pages in docs/ from which the menu is built, in its order.
INDEXES = ("README.md", "contributing/README.md")
# Pages outside docs/. They keep their paths in the site.
OTHER_PAGES = ("deploy/README.md", "examples/README.md", "examples/kubernetes/README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md")
# The search is for users. It leaves out internals, and the contents, which have the words of every page.
NOT_SEARCHED = ("design/", "contributing/", "benchmarks/", "architecture.md", "CHANGELOG.md", "CONTRIBUTING.md", "README.md")
# These long lists mention nearly every subject, so they count half.
FOUND_LAST = (
    "reference/metrics.md",
    "reference/grpc.md",
    "reference/differences.md",
    "reference/upgrade-notes.md",
)
MERMAID_VERSION = "13.0.0"
MERMAID_SHA256 = "b53f1c4cf2da9c6c17fc1f09c47e5468a53df95b946bf971de53fcd675e0400f"
MERMAID_SCRIPT = "assets/mermaid/mermaid.min.js"

log = logging.getLogger("mkdocs.rostra")  # in strict mode, a warning below "mkdocs" fails the build


def mermaid_archive() -> Path:
    """Returns npm's package of Mermaid, which draws the diagrams. It is fetched once, into the user's cache."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "rostra-site"
    archive = cache / f"mermaid-{MERMAID_VERSION}.tgz"
    if not archive.exists():
        if not shutil.which("npm"):
            sys.exit(f"npm is needed to fetch Mermaid. Install it, or put Mermaid's package at {archive}.")
        cache.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=cache) as directory:
            command = ["npm", "pack", "--loglevel=error", "--ignore-scripts", f"mermaid@{MERMAID_VERSION}"]
            if subprocess.run(command, cwd=directory, stdout=subprocess.DEVNULL, check=False).returncode:
                sys.exit("npm could not fetch Mermaid.")
            Path(directory, archive.name).replace(archive)
    if hashlib.sha256(archive.read_bytes()).hexdigest() != MERMAID_SHA256:
        sys.exit(f"{archive} has the wrong checksum. Remove it, and build again.")
    return archive


def in_repository(page: str, link: str) -> str:
    """Returns the path in the repository of the file that a page of the site links to."""
    source = page if page in OTHER_PAGES else f"docs/{page}"
    return posixpath.normpath(posixpath.join(posixpath.dirname(source), link))


def navigation(other_pages: list[str]) -> list[Any]:
    """Returns the menu: the sections of the indexes with their links. A page that is named twice stays in the later section."""
    places = {"README.md": ("", "Contents")}
    for index in INDEXES:
        file = ROOT / "docs" / index
        if not file.exists():
            continue
        section = ""
        for heading, title, link in re.findall(r"(?m)^## (.+)|\[([^]]+)\]\(([^):#]+\.md)\)", file.read_text()):
            if heading:
                section = heading
            else:
                page = in_repository(index, link).removeprefix("docs/")
                places.pop(page, None)
                places[page] = (section, title)
    sections: dict[str, list[Any]] = {}
    for page, (section, title) in places.items():
        sections.setdefault(section, []).append({title: page})
    sections["Project"] = [page for page in other_pages if page not in places]
    return sections.pop("") + [{section: pages} for section, pages in sections.items()]


class AsInRepository(Treeprocessor, Extension):
    """Keeps the meaning of pages that were written to be read in the repository."""

    def __init__(self, repository: str | None) -> None:
        super().__init__()
        self.repository = repository
        self.page = ""  # the path in the site of the page that is being converted
        self.files = Files([])

    def extendMarkdown(self, md: Markdown) -> None:  # noqa: N802
        md.treeprocessors.register(self, "rostra", 1)  # after links are parsed, before MkDocs checks them

    def run(self, root: Element) -> None:
        for link in root.findall(".//a[@href]"):
            self._redirect(link)
        for code in root.findall(".//table//code"):
            code.text = (code.text or "").replace(r"\|", "|")

    def _redirect(self, link: Element) -> None:
        address = urlsplit(link.attrib["href"])
        if address.scheme or not address.path:
            return
        path = in_repository(self.page, address.path)
        anchor = f"#{address.fragment}" if address.fragment else ""
        in_site = path.removeprefix("docs/")
        file = self.files.get_file_from_path(in_site) if path.startswith("docs/") or path in OTHER_PAGES else None
        if file and file.inclusion is not InclusionLevel.EXCLUDED:
            link.set("href", posixpath.relpath(in_site, posixpath.dirname(self.page) or ".") + anchor)
        elif path.startswith(("../", "/")) or not (ROOT / path).exists():
            log.warning("%s links to %s, which is not in the repository.", self.page, path)
        elif self.repository:
            kind = "tree" if (ROOT / path).is_dir() else "blob"
            link.set("href", f"{self.repository}/{kind}/HEAD/{path}{anchor}")
        else:
            link.tag = "abbr"
            link.attrib = {"title": f"{path} in rostra's source"}


class Manual(BasePlugin):  # type: ignore[no-untyped-call, type-arg]
    """Adds what docs/ does not have: the menu, the other pages, Mermaid, and the rules of the search."""

    def __init__(self, repository: str | None) -> None:
        self._links = AsInRepository(repository)
        self._other_pages = [page for page in OTHER_PAGES if (ROOT / page).exists()]

    def on_config(self, config: MkDocsConfig) -> None:
        config["nav"] = navigation(self._other_pages)
        config["markdown_extensions"].append(self._links)

    def on_files(self, files: Files, /, *, config: MkDocsConfig) -> None:
        for page in self._other_pages:
            files.append(File.generated(config, page, abs_src_path=str(ROOT / page)))
        with tarfile.open(mermaid_archive()) as archive:
            for name in "LICENSE", "THIRD_PARTY_NOTICES", "dist/mermaid.min.js":
                member = archive.extractfile(f"package/{name}")
                assert member
                files.append(File.generated(config, f"assets/mermaid/{Path(name).name}", content=member.read()))

    def on_page_markdown(self, markdown: str, /, *, page: Page, config: MkDocsConfig, files: Files) -> None:
        self._links.page = page.file.src_uri
        self._links.files = files
        page.meta["search"] = {
            "exclude": page.file.src_uri.startswith(NOT_SEARCHED),
            "boost": 0.5 if page.file.src_uri in FOUND_LAST else 1,
        }

    def on_post_build(self, *, config: MkDocsConfig) -> None:
        [worker] = Path(config.site_dir).glob("assets/javascripts/workers/search.*.js")
        worker.write_bytes(worker.read_bytes() + b"\n" + (ROOT / "docs/site/search.js").read_bytes())

    def on_post_page(self, output: str, /, *, page: Page, config: MkDocsConfig) -> str:
        output, diagrams = re.subn(r'(?s)<pre class="mermaid">.*?</pre>', r'<div class="diagram">\g<0></div>', output)
        if not diagrams:
            return output
        # The theme takes Mermaid from another host, unless the page has loaded it before the theme's own script.
        return output.replace("</main>", f'</main><script src="{get_relative_url(MERMAID_SCRIPT, page.url)}"></script>')


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("out", metavar="OUT", type=Path, help="a new or empty folder, or an earlier build, which is replaced")
    parser.add_argument("-repository", metavar="URL", help="the repository's web address; without it, source files are named, not linked")
    options = parser.parse_args()
    out: Path = options.out.resolve()
    if options.repository and not re.match(r"https?://[^/]", options.repository):
        parser.error("-repository must begin with https:// or http://")
    # MkDocs empties the directory.
    if out.exists() and not (out / MERMAID_SCRIPT).exists() and (not out.is_dir() or any(out.iterdir())):
        parser.error(f"{out} is neither an empty folder nor an earlier build")
    repository = options.repository.rstrip("/").removesuffix(".git") if options.repository else None

    logging.basicConfig(format="%(levelname)s: %(message)s")
    try:
        config = load_config(str(ROOT / "docs/site/mkdocs.yml"), site_dir=str(out))
        config.plugins["rostra"] = Manual(repository)
        build(config)
    except MkDocsException as error:
        sys.exit(error.message.strip())


if __name__ == "__main__":
    main()
