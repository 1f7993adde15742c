"""The files of the web console. What the first page needs is in the page itself: each request more is a round trip. The others have an
address with a hash over all files, so browsers may keep them for ever."""

from __future__ import annotations

import gzip
import hashlib
from base64 import b64encode
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from msgspec import Struct

from rostra.gateway.console.events import Event
from rostra.gateway.console.modules import PAGES, compact, joined
from rostra.gateway.http.compression import BEST, part

STATIC: Final = Path(__file__).parent / "static"
HASH_CHARACTERS: Final = 16
SCRIPT: Final = ".js"
STYLE: Final = "style.css"
MEDIA_TYPES: Final = {
    SCRIPT: b"text/javascript; charset=utf-8",
    ".css": b"text/css; charset=utf-8",
    ".png": b"image/png",
}
"""Only files with these endings are served."""


class Asset(Struct, frozen=True):
    """A file that is served. ``gzipped`` is its body, compressed as well as gzip can."""

    media_type: bytes
    body: bytes
    gzipped: bytes


class Inline(Struct, frozen=True):
    """An element with the content of a file, and how a content security policy names it
    (https://www.w3.org/TR/CSP3/#grammardef-hash-source)."""

    element: Event
    source: bytes


class Assets:
    """The content of a directory, by relative path. Scripts are joined. ``inline`` has those and the stylesheet, ``files`` what is served:
    the scripts of pages, and images. ``hash`` is over everything. To make this takes some ten milliseconds."""

    def __init__(self, directory: Path = STATIC) -> None:
        paths = {path.relative_to(directory).as_posix(): path for path in sorted(directory.rglob("*")) if path.suffix in MEDIA_TYPES}
        sources = {name: path.read_text("utf-8") for name, path in paths.items() if path.suffix == SCRIPT}
        scripts = {name: script.encode() for name, script in joined(sources).items()}
        style = compact(paths.pop(STYLE).read_text("utf-8")).encode()
        images = {name: path.read_bytes() for name, path in paths.items() if path.suffix != SCRIPT}
        self.inline: Mapping[str, Inline] = {STYLE: _inline(b"<style>", style, b"</style>\n")} | {
            name: _inline(b'<script type="module">', script, b"</script>\n") for name, script in scripts.items()
        }
        served = images | {name: script for name, script in scripts.items() if name.startswith(PAGES)}
        self.files: Mapping[str, Asset] = {
            name: Asset(MEDIA_TYPES[Path(name).suffix], body, gzip.compress(body, mtime=0)) for name, body in served.items()
        }
        digest = hashlib.sha256()
        for name, body in sorted({STYLE: style, **images, **scripts}.items()):
            digest.update(b"%b %d\n%b" % (name.encode(), len(body), body))
        self.hash = digest.hexdigest()[:HASH_CHARACTERS]


def _inline(opening: bytes, text: bytes, closing: bytes) -> Inline:
    element = opening + text + closing
    return Inline(Event(element, part(element, BEST)), b"'sha256-%b'" % b64encode(hashlib.sha256(text).digest()))
