"""Divides the imports of a released tree: public names come from the new code, and all others from the release's own source.

The release's source becomes the package ``tests.source``, so both versions can be in one process, and ``rostra`` is always the new one.
"""

import re
import shutil

from ..process.deploy.previous import SOURCES

OLD_PACKAGE = "tests.source"
CLIENT_MODULES = r"rostra\.client(\.(sync|httpx|httpx2|stream|errors|serving\.(asgi|wsgi|grpc)))?"
PUBLIC = re.compile(rf"({CLIENT_MODULES}|rostra\.testing)(\.([A-Z][a-z]\w*|registered|PASSING|WARNING|CRITICAL))?|rostra\.v1\..+")
"""The modules of docs/reference/python.md that applications import, with their classes, statuses and ``registered``."""
CONTRACTS = re.compile(r"rostra\.v1\..+")
"""All that the release's source takes from the new code. A process can load each protobuf file only once."""
IMPORT = re.compile(r"\bfrom (rostra[\w.]*) import (\([^)]*\)|\w+(?: as \w+)?(?:, \w+(?: as \w+)?)*)")


def divide_imports(tree):
    """Moves the source of the tree below its tests, and rewrites the imports of both."""
    for file in (tree / "tests").rglob("*.py"):
        file.write_text(redirected(file.read_text(), PUBLIC))
    package = tree.joinpath(*OLD_PACKAGE.split("."))
    for source in SOURCES:
        shutil.copytree(tree / source / "rostra", package, dirs_exist_ok=True)
        shutil.rmtree(tree / source)
    for file in package.rglob("*.py"):
        text = redirected(file.read_text(), CONTRACTS)
        file.write_text(re.sub(r'(import_module\(f?")rostra\.', rf"\1{OLD_PACKAGE}.", text))


def redirected(text, new_names):
    """Returns the text with each imported name taken from the release, unless ``new_names`` matches it. Line numbers stay the same.

    It works on text and not on a syntax tree, because tests also have scripts in strings."""

    def redirect(match):
        module, names = match.groups()
        statements = []
        for name in re.findall(r"\w+(?: as \w+)?", re.sub(r"#.*", "", names)):
            is_new = new_names.fullmatch(f"{module}.{name.split()[0]}")
            statements.append(f"from {module if is_new else module.replace('rostra', OLD_PACKAGE, 1)} import {name}")
        return "; ".join(statements) + "\n" * names.count("\n")

    return IMPORT.sub(redirect, text)
