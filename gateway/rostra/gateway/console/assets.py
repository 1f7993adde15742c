"""Builds the static files of the web console. Everything that the first page needs is inlined in it, because each further request costs a
round trip. The other files have a hash of all files in their URL, so browsers may cache them forever."""

import gzip
import hashlib
from base64 import b64encode
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from msgspec import Struct

from rostra.gateway.console.events import StreamEvent
from rostra.gateway.console.modules import PAGES, bundle, compact, join_lines
from rostra.gateway.http.compression import BEST_LEVEL, deflate_block

STATIC: Final = Path(__file__).parent / "static"
HASH_CHARACTERS: Final = 16
SCRIPT: Final = ".js"
STYLE: Final = "style.css"
MEDIA_TYPES: Final = {
    SCRIPT: b"text/javascript; charset=utf-8",
    ".css": b"text/css; charset=utf-8",
    ".png": b"image/png",
}
"""Only files with these extensions are served."""


class Asset(Struct, frozen=True):
    """A file that is served. ``gzipped`` is its body, compressed at gzip's highest level."""

    media_type: bytes
    body: bytes
    gzipped: bytes


class Inline(Struct, frozen=True):
    """An HTML element that inlines a file, and the hash ``source`` that allows it in a content security policy
    (https://www.w3.org/TR/CSP3/#grammardef-hash-source)."""

    element: StreamEvent
    source: bytes


class Assets:
    """The console's files, by relative path, with the scripts bundled. ``inline`` has the scripts and the stylesheet as HTML elements.
    ``files`` has what is served separately: the scripts of pages, and images. ``hash`` covers everything. Building this takes some tens of
    milliseconds."""

    def __init__(self, directory: Path = STATIC) -> None:
        paths = {path.relative_to(directory).as_posix(): path for path in sorted(directory.rglob("*")) if path.suffix in MEDIA_TYPES}
        sources = {name: path.read_text("utf-8") for name, path in paths.items() if path.suffix == SCRIPT}
        scripts = {name: script.encode() for name, script in bundle(sources).items()}
        style = join_lines(compact(paths.pop(STYLE).read_text("utf-8"))).encode()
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
    return Inline(StreamEvent(element, deflate_block(element, BEST_LEVEL)), b"'sha256-%b'" % b64encode(hashlib.sha256(text).digest()))
