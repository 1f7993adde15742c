"""Parses the text of an ACL policy, in HCL version 1 or JSON.

The error texts start like Consul's, because clients compare them: ``Failed to parse ACL rules: At LINE:COLUMN:`` and
``Invalid FORM policy:``. There are differences from Consul:

- A misspelt resource or field is refused. In Consul it silently grants nothing.
- Resources and fields that resemble no known one are accepted with a warning, because a policy may be written for a newer version.
- Text after the end of a JSON policy is refused. Consul ignores it, so that a rule there has no effect.
- ``operator = "READ"`` grants read. In Consul it grants nothing: upper case works only in blocks.
- ``key { policy = "write" }``, a block without a name, grants nothing. In Consul it grants write on the key "policy".
"""

import difflib
import json
import re
from collections.abc import Iterator
from typing import Final, NoReturn

from msgspec import Struct

from rostra.common.access.levels import NAMED, UNNAMED, Level, Resource
from rostra.common.text.document import NO_COMMENTS, Node, SyntaxProblem, Table, read_blocks, read_json
from rostra.errors import BadRequest

MAX_LENGTH: Final = 1 << 17
"""The maximum length of a policy, in characters."""
MAX_RULES: Final = 4096
"""The maximum number of rules in a policy."""
MAX_WARNINGS: Final = 20

_FORMS: Final = {f"{resource}{ending}": (resource, bool(ending)) for resource in NAMED for ending in ("", "_prefix")}
"""The keywords that start a rule for a name or prefix, each with its resource and ``is_prefix``."""
_WORDS: Final = sorted({*_FORMS, *UNNAMED})
_FIELDS: Final = ["policy", "intentions"]
_SHOWN_MAX: Final = 128
_LOOSE_JSON: Final = re.compile(r'"(?:[^"\\]|\\.)*+"?|(?P<comma>,(?=\s*+(?:[}\]]|\Z)))|(?P<open>[{\[])|(?P<close>[}\]])', re.DOTALL)


class Rule(Struct, frozen=True):
    """A rule that grants ``level`` on one name, or on all names that start with ``name``. A rule for a resource without names has the empty
    prefix."""

    resource: Resource
    name: str
    is_prefix: bool
    level: Level
    intentions: Level | None = None
    """The level for intentions whose destination is the service, or None if it is not set. Only rules for services have it."""
    line: int = 0

    def __str__(self) -> str:
        if self.resource in UNNAMED:
            return f'{self.resource} = "{self.level.word}"'
        form = f"{self.resource}_prefix" if self.is_prefix else self.resource.value
        intentions = "" if self.intentions is None else f', intentions = "{self.intentions.word}"'
        return f'{form} {_quoted(self.name)} {{ policy = "{self.level.word}"{intentions} }}'


class Rules(Struct, frozen=True):
    """A parsed policy. Each warning names a line and a column; the policy is valid nevertheless."""

    rules: tuple[Rule, ...]
    warnings: tuple[str, ...] = ()


def read_rules(text: str) -> Rules:
    """Parses a policy. Raises ``BadRequest`` if it is invalid. The longest texts take up to 0.5 s, so parse them in a thread."""
    if len(text) > MAX_LENGTH:
        raise BadRequest(f"Failed to parse ACL rules: the text is longer than {MAX_LENGTH} characters", field="Rules")
    try:
        # ``read_hcl`` is not used, because it accepts JSON with comments. A server of 0.12 could not parse such a policy, and
        # would remove all permissions from its tokens.
        table = read_json(_strict_json(text), about_comments=NO_COMMENTS) if text.lstrip().startswith("{") else read_blocks(text)
    except SyntaxProblem as problem:
        raise BadRequest(
            f"Failed to parse ACL rules: At {problem.line}:{problem.column}: {_printable(str(problem))}", field="Rules"
        ) from None
    return _Reader().read(table)


def _strict_json(text: str) -> str:
    """Converts the lenient JSON that Consul accepts to valid JSON: the last brackets may be missing, and a comma may follow the last item.
    All positions stay the same."""
    missing: list[str] = []

    def repair(found: re.Match[str]) -> str:
        if found["open"]:
            missing.append("}" if found["open"] == "{" else "]")
        elif found["close"] and missing:
            missing.pop()
        return " " if found["comma"] else found[0]

    return _LOOSE_JSON.sub(repair, text) + "".join(reversed(missing))


class _Reader:
    """Collects the rules and warnings of one policy."""

    def __init__(self) -> None:
        self._rules: list[Rule] = []
        self._whole: dict[Resource, Rule | None] = {}
        """The rule for each resource that has no names, such as ``operator``; None if its level is empty."""
        self._warnings: list[str] = []

    def read(self, table: Table) -> Rules:
        for written, node in table.entries:
            word = written.lower()
            if word in _FORMS:
                self._read_named(word, node)
            elif word in UNNAMED:
                self._read_whole(Resource(word), node)
            else:
                self._handle_unknown(node, written, _WORDS, "a known resource", "it grants nothing")
        rules = (*self._rules, *(rule for rule in self._whole.values() if rule is not None))
        return Rules(rules, tuple(self._warnings))

    def _read_whole(self, resource: Resource, node: Node) -> None:
        """Reads ``operator = "read"``. If it is given twice, the last one counts, as in Consul. An empty level means "not set"."""
        level = _level(node, resource, f"{resource} policy") if node.value not in (None, "") else None
        self._whole[resource] = None if level is None else Rule(resource, "", True, level, line=node.line)

    def _read_named(self, form: str, node: Node) -> None:
        """Reads ``key "a" { ... }`` and its forms in JSON: ``{"key": {"a": {...}}}``, with a list around each inner object or without."""
        for table in _tables(node, f'{form} requires a name and a block: write {form} "name" {{ policy = "read" }}'):
            for name, body in table.entries:
                if isinstance(body.value, Table | list):
                    for fields in _tables(body, f"expected a block after {form} {_quoted(name)}"):
                        self._add(form, name, fields, body)
                elif name.lower() in ("policy", "intentions"):
                    self._warn(body, f"a {form} rule without a name grants nothing")
                else:
                    _refuse(body, f"{form} policy", f"{_quoted(name)} has no block")

    def _add(self, form: str, name: str, table: Table, block: Node) -> None:
        """Adds the rule with these fields. If a field is given twice, the last one counts."""
        if len(self._rules) >= MAX_RULES:
            _fail_to_parse(block, f"more than {MAX_RULES} rules")
        resource, is_prefix = _FORMS[form]
        fields = {written.lower(): node for written, node in table.entries}
        policy = fields.pop("policy", None)
        if policy is None:
            _refuse(block, f"{form} policy", f"{_quoted(name)} has no policy")
        level = _level(policy, resource, f"{form} policy")
        intentions = None
        if resource is Resource.SERVICE and (node := fields.pop("intentions", None)) is not None and node.value not in (None, ""):
            intentions = _level(node, resource, f"{form} intentions policy")
        for field, node in fields.items():
            self._handle_unknown(node, field, _FIELDS, f"a field of a {form} rule", "it has no effect")
        self._rules.append(Rule(resource, name, is_prefix, level, intentions, block.line))

    def _handle_unknown(self, node: Node, written: str, known: list[str], kind: str, effect: str) -> None:
        """Rejects a word that resembles a known one, and warns about any other. Once the warning limit is reached, it skips the slow
        comparison."""
        if len(self._warnings) >= MAX_WARNINGS:
            return
        word = written.lower()[:32]
        if word not in known and (likely := difflib.get_close_matches(word, known, n=1, cutoff=0.8)):
            _fail_to_parse(node, f"{_quoted(written)} is not {kind} (did you mean {likely[0]}?)")
        self._warn(node, f"{_quoted(written)} is not {kind}: {effect}")

    def _warn(self, node: Node, message: str) -> None:
        if len(self._warnings) < MAX_WARNINGS:
            self._warnings.append(f"At {node.line}:{node.column}: {message}")


def _tables(node: Node, expected: str) -> Iterator[Table]:
    """Yields an object, or each object of a list."""
    if isinstance(node.value, Table):
        yield node.value
    elif isinstance(node.value, list):
        for item in node.value:
            yield from _tables(item, expected)
    else:
        _fail_to_parse(node, expected)


def _level(node: Node, resource: Resource, subject: str) -> Level:
    """Parses an access level, ignoring letter case."""
    if isinstance(node.value, Table | list | bool):
        _fail_to_parse(node, f'expected a string such as "read" for {subject}')
    for level in resource.levels:
        if isinstance(node.value, str) and node.value.lower() == level.word:
            return level
    given = _quoted(node.value) if isinstance(node.value, str) else "not a string"
    return _refuse(node, subject, f"{given}, expected one of {', '.join(level.word for level in resource.levels)}")


def _refuse(node: Node, subject: str, reason: str) -> NoReturn:
    raise BadRequest(f"Invalid {subject}: {reason} (at {node.line}:{node.column})", field="Rules")


def _fail_to_parse(node: Node, reason: str) -> NoReturn:
    raise BadRequest(f"Failed to parse ACL rules: At {node.line}:{node.column}: {reason}", field="Rules")


def _quoted(text: str) -> str:
    """Quotes user input for an error message, on one line, and shortens it if it is long."""
    return _printable(json.dumps(text if len(text) <= _SHOWN_MAX else text[:_SHOWN_MAX] + "...", ensure_ascii=False))


def _printable(text: str) -> str:
    """Escapes lone surrogates. An escape sequence in a policy can produce them, and they cannot be encoded in a message."""
    return text.encode(errors="backslashreplace").decode()
