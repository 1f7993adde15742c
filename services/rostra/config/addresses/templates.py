"""Expands address templates such as ``{{ GetPrivateInterfaces | include "network" "10.0.0.0/8" | attr "address" }}``, alone or within text.

The syntax is the part of Go's text/template that Consul's documentation uses: pipelines of functions, strings in quotes or backticks,
whole numbers, parentheses, comments, and ``range`` with its dot. ``interfaces`` has the functions.
"""

import json
import re
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Any, NamedTuple

from rostra.config.addresses.interfaces import functions_of
from rostra.config.addresses.machine import Machine

_ACTION = re.compile(r"""\{\{(?:-\s)?((?:"(?:[^"\\]|\\.)*"|`[^`]*`|[^"`}]|\}(?!\}))*?)(?:\s-)?\}\}""")
_RANGE = re.compile(r"\{\{-?\s*range\s(.*?)(?:\s-)?\}\}(.*?)\{\{-?\s*end\s*-?\}\}", re.DOTALL)
_COMMENT = re.compile(r"\s*/\*.*\*/\s*", re.DOTALL)
_TOKEN = re.compile(r"""\s*(?:(?P<string>"(?:[^"\\]|\\.)*")|`(?P<raw>[^`]*)`|(?P<number>[+-]?\d{1,9})(?!\w)|(?P<name>[A-Za-z]\w*)"""
                    r"""|(?P<mark>[|().]))""")  # fmt: skip


class ExpandedTemplate(NamedTuple):
    """The expanded text, and the actions that found no address."""

    text: str
    empty: tuple[str, ...]


def expand_template(template: str, machine: Machine) -> ExpandedTemplate:
    """Expands a template with the addresses of ``machine``. Raises ``ValueError`` with the reason if the template is invalid."""
    functions = functions_of(machine)
    empty = []

    def expand_action(found: re.Match[str], dot: object = None) -> str:
        if _COMMENT.fullmatch(found[1]):
            return ""
        value = _Pipeline(found[1], functions, dot).text()
        if not value:
            empty.append(found[0])
        return value

    def expand_range(found: re.Match[str]) -> str:
        interfaces = _Pipeline(found[1], functions).value()
        if not isinstance(interfaces, tuple):
            raise ValueError(f"{found[1].strip()}: range requires a list of interfaces")
        if not interfaces:
            empty.append(found[0])
        return "".join(_ACTION.sub(partial(expand_action, dot=(interface,)), found[2]) for interface in interfaces)

    text = _ACTION.sub(expand_action, _RANGE.sub(expand_range, template))
    if "{{" in text:
        raise ValueError(f"{template.strip()}: {{{{ without a closing }}}}")
    return ExpandedTemplate(text.strip(), tuple(empty))


class _Pipeline:
    """Recursive descent parser and interpreter of one action."""

    def __init__(self, text: str, functions: Mapping[str, Callable[..., object]], dot: object = None) -> None:
        self._dot = dot
        self._text = text.strip()
        self._functions = functions
        self._tokens = [*self._split(), ("end", "")]

    def value(self) -> object:
        value = self._pipeline()
        if self._tokens[0][0] != "end":
            raise ValueError(f"{self._text}: unexpected {self._tokens[0][1]}")
        return value

    def text(self) -> str:
        """Returns the text that replaces the action."""
        value = self.value()
        if isinstance(value, tuple):
            raise ValueError(f'{self._text} returns interfaces, not an address: add | attr "address"')
        return str(value)

    def _split(self) -> Iterator[tuple[str, Any]]:
        offset = 0
        while offset < len(self._text):
            found = _TOKEN.match(self._text, offset)
            if found is None:
                raise ValueError(f"{self._text}: {self._text[offset:].split()[0]} is not supported in an address template")
            offset = found.end()
            if found["string"]:
                yield "value", self._unescape(found["string"])
            elif found["raw"] is not None:
                yield "value", found["raw"]
            elif found["number"]:
                yield "value", int(found["number"])
            elif found["mark"] == "." and self._dot is not None:
                yield "value", self._dot
            else:
                yield ("name", found["name"]) if found["name"] else (found["mark"], found["mark"])

    def _unescape(self, text: str) -> object:
        try:
            return json.loads(text, strict=False)
        except ValueError:
            raise ValueError(f"{self._text}: {text} contains an invalid escape sequence: double the backslash, or use backticks") from None

    def _pipeline(self) -> object:
        value = self._command(())
        while self._tokens[0][0] == "|":
            self._tokens.pop(0)
            value = self._command((value,))
        return value

    def _command(self, piped: tuple[object, ...]) -> object:
        kind, first = self._tokens[0]
        if kind != "name":
            value = self._operand()
            if piped:
                raise ValueError(f"{self._text}: expected a function after |")
            return value
        self._tokens.pop(0)
        arguments = []
        while self._tokens[0][0] in ("value", "name", "("):
            arguments.append(self._operand())
        return self._call(first, (*arguments, *piped))

    def _operand(self) -> object:
        kind, value = self._tokens.pop(0)
        if kind == "name":
            return self._call(value, ())
        if kind == "(":
            value = self._pipeline()
            if self._tokens.pop(0)[0] != ")":
                raise ValueError(f"{self._text}: expected )")
        elif kind != "value":
            raise ValueError(f"{self._text}: expected a function or a value")
        return value

    def _call(self, name: str, arguments: tuple[object, ...]) -> object:
        function = self._functions.get(name)
        if function is None:
            raise ValueError(f"{self._text}: unknown function {name}: must be one of: {', '.join(self._functions)}")
        try:
            return function(*arguments)
        except TypeError, AttributeError:
            raise ValueError(f"{self._text}: invalid arguments for {name}") from None
        except ValueError as error:
            raise ValueError(f"{self._text}: {error}") from None
