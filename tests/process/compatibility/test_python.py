"""The Python API of the release, from its reference. A static test checks that the generated part of the page matches the code."""

import ast
import inspect
import re
from contextlib import suppress
from functools import reduce
from importlib import import_module

import pytest

from rostra.client import sync

from ..deploy.previous import ROOT
from .facts import assert_kept
from .release import names_in, rows

pytestmark = pytest.mark.ci

PAGE = "docs/reference/python.md"
SECTION = re.compile(r"(?ms)^#+ ([^\n]+)\n(.*?)(?=^##|\Z)")
SIGNATURE = re.compile(r"(?s)\s*```python\n(async )?\w+(\(.*?)\n```")


def parameter_facts(name, positional, defaults):
    """``defaults`` has every parameter, with ``None`` for a required one."""
    for position, parameter in enumerate(positional, 1):
        yield name, parameter, "is argument", position
    for parameter, default in defaults.items():
        yield name, parameter, "is a parameter"
        if default is not None:
            yield name, parameter, "defaults to", default
    required = list(defaults.values()).count(None)
    yield from ((name, "can be called with", count, "arguments") for count in range(required, len(defaults) + 1))


def signature_facts(name, is_async, text):
    yield name, "is async" if is_async else "is not async"
    arguments = ast.parse(f"def function{text}: ...").body[0].args
    positional = [each.arg for each in arguments.args]
    values = [*[None] * (len(positional) - len(arguments.defaults)), *arguments.defaults, *arguments.kw_defaults]
    names = [*positional, *(each.arg for each in arguments.kwonlyargs)]
    yield from parameter_facts(name, positional, {each: value and ast.unparse(value) for each, value in zip(names, values, strict=True)})


def generated_facts(sections):
    for error, base, _ in rows(sections["Errors"]):
        yield *names_in(error), "is a", *names_in(base)
    for title, text in sections.items():
        for name in names_in(title):
            yield name, "exists"
            if signature := SIGNATURE.match(text):
                yield from signature_facts(name, *signature.groups())
            elif fields := {names_in(field)[0]: "".join(names_in(default)) or None for field, _, default, _ in rows(text)}:
                yield from parameter_facts(name, fields, fields)


def exports(sections):
    """Yields each public module, and each name that the table of modules shows in it. The contracts stand for ``rostra.v1``."""
    for modules, contents, _ in rows(sections["Modules"]):
        for module in set(names_in(modules)) - {"rostra.v1.*"}:
            yield module, ""
            yield from ((module, name) for name in names_in(contents) if name != "rostra")


def is_importable(module, name):
    with suppress(ImportError):
        imported = import_module(module)
        return not name or hasattr(imported, name)
    return False


def is_in_sync_client(client, name, parameter):
    with suppress(AttributeError):
        member = reduce(getattr, name.split(".")[1:], client)
        return not parameter or parameter in inspect.signature(member).parameters
    return False


def test_each_released_name_is_there_and_takes_the_same_arguments(release):
    old, new = (dict(SECTION.findall((tree / PAGE).read_text())) for tree in (release, ROOT))
    released, current = set(generated_facts(old)), set(generated_facts(new))
    assert released >= {("client.keys.put", "is async"), ("Check", "ttl", "defaults to", "0.0"), ("NotFound", "is a", "Refused")}

    # The rest of the page is not generated, so the code itself must have what the release promises there.
    methods = {(fact[0], fact[1] if fact[-1] == "is a parameter" else "") for fact in released if fact[0].lower().startswith("client.")}
    with sync.Client("127.0.0.1:8500") as client:  # it does not connect
        released |= {(*each, "is in the synchronous client") for each in methods}
        current |= {(*each, "is in the synchronous client") for each in methods if is_in_sync_client(client, *each)}
    released |= {(*each, "can be imported") for each in exports(old)}
    current |= {(*each, "can be imported") for each in exports(old) if is_importable(*each)}
    assert_kept("python", released, current)
