"""The public classes and functions, from their source and docstrings. The result is Markdown, so it can be read without the site too."""

import ast
import dataclasses
import inspect
import re
import textwrap
from importlib import import_module
from itertools import zip_longest
from typing import Any

import rostra.client
import rostra.testing
from docs.reference.markup import Page, code, table
from rostra.client import Client, ClientError, httpx, locks, stream
from rostra.client.serving import asgi, grpc, wsgi

INTERNAL = ("to_json", "from_json", "handle_request", "handle_async_request", "set_network", "assert_unharmed", "wait_until_ready")
"""Methods that only rostra or httpx call."""
LINE_LENGTH = 100

Function = ast.FunctionDef | ast.AsyncFunctionDef


def python_api() -> Page:
    yield "## The client"
    yield from _class(Client, "Client", with_constructor=True)
    for part, kind in inspect.get_annotations(Client).items():
        yield from _class(kind, f"client.{part}")
    yield from _class(locks.Lock, "Lock")
    yield from _class(locks.Election, "Election")

    exported = [getattr(rostra.client, name) for name in rostra.client.__all__]
    classes = [each for each in exported if inspect.isclass(each) and each is not Client]
    errors = [each for each in classes if issubclass(each, ClientError)]
    yield "## Values"
    for value in classes:
        if value not in errors:
            yield from _class(value, value.__name__)
    yield "## Errors"
    rows = [(code(each.__name__), code(each.__bases__[0].__name__), _one_line(each.__doc__)) for each in errors]
    yield table(("error", "is a", "meaning"), rows)

    yield "## Servers and transports"
    for module in (asgi, wsgi, grpc, stream):
        yield from _function(module.registered)
    yield from _class(stream.Registration, "Registration")
    for transport in (httpx.Transport, httpx.AsyncTransport):
        yield from _class(transport, f"{httpx.__name__}.{transport.__name__}", with_constructor=True)

    yield "## The pytest plugin"
    for name in rostra.testing.__all__:
        yield from _class(getattr(rostra.testing, name), f"rostra.testing.{name}")


def _function(function: Any) -> Page:
    constants = vars(import_module(function.__module__))
    yield f"### `{function.__module__}.{function.__name__}`"
    yield re.sub(r"\b[A-Z]+_S\b", lambda name: str(constants[name[0]]), _signature(_source(function), function.__name__))
    yield from _text(function.__doc__)


def _class(kind: Any, title: str, *, with_constructor: bool = False) -> Page:
    source = _source(kind)
    yield f"### `{title}`"
    if with_constructor:
        yield _signature(_source(kind.__init__), kind.__name__).replace(" -> None", "")
    yield from _text((ast.get_docstring(source) or "").removeprefix(f"``{title}``."))
    if dataclasses.is_dataclass(kind):
        yield _fields(source)
    for member in source.body:
        if isinstance(member, Function) and not member.name.startswith("_") and member.name not in INTERNAL:
            yield f"#### `{kind.__name__ if title.startswith('rostra.') else title}.{member.name}`"
            yield _signature(member, member.name)
            yield from _text(ast.get_docstring(member))


def _source(value: Any) -> Any:
    return ast.parse(textwrap.dedent(inspect.getsource(value))).body[0]


def _fields(source: ast.ClassDef) -> str:
    rows = []
    for field, following in zip_longest(source.body, source.body[1:]):
        if isinstance(field, ast.AnnAssign) and not (name := ast.unparse(field.target)).startswith("_"):
            default = re.sub(r"field\(default_factory=(\w+).*", r"\1()", ast.unparse(field.value)) if field.value else ""
            default = re.sub(r"field\((?:default=([^,]+))?.*", r"\1", default)
            note = ast.literal_eval(following.value) if isinstance(following, ast.Expr) else ""
            rows.append((code(name), code(ast.unparse(field.annotation)), code(default), _one_line(note)))
    return table(("field", "type", "default", "note"), rows)


def _signature(function: Function, name: str) -> str:
    result = ast.unparse(function.returns) if function.returns else "None"
    if "property" in map(ast.unparse, function.decorator_list):
        return f"```python\n{name}: {result}\n```"
    arguments = re.sub(r"^self(, )?", "", ast.unparse(function.args)).replace("=", " = ")
    start = f"{'async ' if isinstance(function, ast.AsyncFunctionDef) else ''}{name}("
    if len(start + arguments + result) > LINE_LENGTH:
        arguments = "\n" + "".join(f"    {each},\n" for each in re.split(r", (?=\*|\w+:)", arguments))
    return f"```python\n{start}{arguments}) -> {result}\n```"


def _text(docstring: str | None) -> Page:
    """Yields a docstring as Markdown. Its indented examples are code blocks there too."""
    if docstring:
        yield inspect.cleandoc(docstring).replace("``", "`").replace("::\n", ":\n")


def _one_line(docstring: str | None) -> str:
    return " ".join("".join(_text(docstring)).split()).replace("|", "\\|")
