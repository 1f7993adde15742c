"""Bundles the console's ES modules, so that a page needs one response instead of twenty round trips. Does no I/O.

The bundle ``COMMON`` has what ``main.js`` imports, and what several pages import. Each page's bundle has the rest of what it needs, and
``main.js`` runs last. Each module is wrapped in a function that returns its exports, so its other names stay private. Inline scripts cannot
import each other, so they find shared modules in the global ``$modules``, and pages register themselves in ``$pages``.

The modules must be formatted by ``deno fmt``, so that each ``import`` and ``export`` starts a line. They must have no circular imports, and
no template literal that spans lines.
"""

import posixpath
import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final

COMMON: Final = "common.js"
MAIN: Final = "main.js"
PAGES: Final = "pages/"

_COMMENT: Final = re.compile(r"^[ \t]*(?://.*|/\*(?:[^*]|\*(?!/))*\*/[ \t]*)\n", re.MULTILINE)
"""A comment with nothing else on its lines."""
_INDENT: Final = re.compile(r"^ +", re.MULTILINE)
_NEEDLESS_BREAK: Final = re.compile(r"^(?!.*//)(.*[,;{}(\[])\n+", re.MULTILINE)
"""The end of a line after punctuation, unless the line may have a comment."""
_IMPORT: Final = re.compile(r'^import (?:(\{[^}]*\}) from )?"(\.{1,2}/[^"]+)";\n', re.MULTILINE)
_EXPORT: Final = re.compile(r"^export ((?:const|class|function|async function) (\w+))", re.MULTILINE)
_DEFAULT: Final = "export default "
_DEFAULT_NAME: Final = "$default"


def bundle(sources: Mapping[str, str]) -> dict[str, str]:
    """Returns the bundled scripts, by path: ``COMMON``, ``MAIN`` and those in ``PAGES``."""
    imports = {name: [_target(name, reference) for _, reference in _IMPORT.findall(source)] for name, source in sources.items()}
    pages = [name for name in sources if name.startswith(PAGES)]
    users = Counter(module for page in pages for module in _with_imports([page], imports))
    common = _with_imports([*imports[MAIN], *(name for name, count in users.items() if count > 1)], imports)

    def script(name: str) -> str:
        own = [each for each in _with_imports([name], imports) if each not in common]
        used = {name, *(module for each in own for module in imports[each])}
        others = ", ".join(_variable(each) for each in common if each in used)
        return "".join([f"const {{ {others} }} = $modules;\n", *(_wrap_module(each, sources[each]) for each in own)])

    functions = "".join(_wrap_module(name, sources[name]) for name in common)
    return {
        COMMON: f"globalThis.$pages = {{}};\n{functions}globalThis.$modules = {{ {', '.join(map(_variable, common))} }};\n",
        MAIN: script(MAIN),
        **{page: f"{script(page)}$pages.{Path(page).stem} = {_variable(page)}.{_DEFAULT_NAME};\n" for page in pages},
    }


def compact(source: str) -> str:
    """Returns a script or stylesheet without indentation, and without comments on lines of their own."""
    return _INDENT.sub("", _COMMENT.sub("", source)).lstrip()


def join_lines(source: str) -> str:
    """Returns a compact script or stylesheet without needless line breaks. ``deno fmt`` has written all semicolons."""
    return _NEEDLESS_BREAK.sub(r"\1", source)


def _with_imports(names: Iterable[str], imports: Mapping[str, Sequence[str]]) -> list[str]:
    """Returns these modules and all that they import, in the order in which they run."""
    found: list[str] = []

    def visit(name: str, importers: Sequence[str]) -> None:
        if name in importers:
            raise ValueError(f"circular import between console modules: {', '.join(importers)}")
        if name not in found:
            for imported in imports[name]:
                visit(imported, (*importers, name))
            found.append(name)

    for name in names:
        visit(name, ())
    return found


def _wrap_module(name: str, source: str) -> str:
    """Returns JavaScript that runs the module, and defines a constant with its exports."""
    exports = [exported for _, exported in _EXPORT.findall(source)]
    body = _IMPORT.sub(lambda found: _constants(name, *found.groups()), compact(source))
    body = _EXPORT.sub(r"\1", body)
    if f"\n{_DEFAULT}" in body:
        body = body.replace(f"\n{_DEFAULT}", f"\nconst {_DEFAULT_NAME} = ")
        exports.append(_DEFAULT_NAME)
    body = join_lines(body)
    return f"const {_variable(name)} = (() => {{\n{body}return {{ {', '.join(exports)} }};\n}})();\n"


def _constants(name: str, names: str | None, reference: str) -> str:
    """Returns the ``const`` declaration that replaces an ``import``."""
    return f"const {names.replace(' as ', ': ')} = {_variable(_target(name, reference))};\n" if names else ""


def _target(name: str, reference: str) -> str:
    return posixpath.normpath(posixpath.join(posixpath.dirname(name), reference))


def _variable(name: str) -> str:
    """Returns the variable name for a module. It starts with a dollar sign, unlike any name inside a module."""
    return f"${re.sub(r'[^a-z0-9]', '_', name.removesuffix('.js').lower())}"
