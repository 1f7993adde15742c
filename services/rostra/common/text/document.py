"""Parser for JSON and HCL that keeps the line number of every value.

Consul's configuration uses HCL version 1: keys may be quoted (``service_ttl { "*" = "5s" }``), commas between the items of an object are
optional, a block with labels is an object in an object, and every occurrence of a repeated block counts. python-hcl2 is not suitable: it
reads version 2, refuses quoted keys in blocks (which Consul's own documentation uses), and takes seconds to build its grammar before the
first file. HCL's grammar contains that of JSON, so one small parser reads both. The ``json`` module first checks the syntax of a JSON file.
There is no interpolation, as in Consul.
"""

import json
import re
from typing import Any, NoReturn

from msgspec import Struct

from rostra.common.text.text_files import decode_byte_escapes
from rostra.hidden import HIDDEN, SECRET_NAME

DEPTH_MAX = 32
NO_COMMENTS = "JSON has no comments"
_DIGITS_MAX = 20  # more than 64 bits, so out of every range; Python refuses to convert thousands of digits
_TOKEN = re.compile(
    r"""(?P<space>(?:[ \t\r\n]+|\#[^\n]*|//[^\n]*|/\*.*?\*/)++)
      |(?P<heredoc><<(?P<indented>-?)(?P<marker>[A-Za-z_]\w*)\r?\n)
      |(?P<string>"(?:[^"\\\n]|\\[^\n])*+")
      |(?P<number>-?(?:0[xX][0-9a-fA-F]+|\d+(?:\.\d+)?(?:[eE][+-]?\d+)?)(?![\w.]))
      |(?P<name>[A-Za-z_][\w.-]*)
      |(?P<mark>[{}\[\],=:])""",
    re.VERBOSE | re.DOTALL,
)
_STRING_OR_COMMENT = re.compile(r'"(?:[^"\\\n]|\\[^\n])*+"?|(?P<comment>#[^\n]*|//[^\n]*|/\*.*?\*/)|/\*.*', re.DOTALL)
_ESCAPE = re.compile(r"\\(?:u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|x([0-9a-fA-F]{2})|([0-7]{3})|(.))")
_ESCAPED = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v", "\\": "\\", '"': '"', "/": "/"}
_WORDS = {"true": True, "false": False, "null": None}
_LOOKALIKES = {
    **dict.fromkeys("\u201c\u201d\u201e\u201f\u00ab\u00bb\u2018\u2019", 'typographic quote: use a plain " instead'),
    **dict.fromkeys("\u00a0\u2007\u202f\u3000\u200b\ufeff", "non-ASCII or zero-width space: use a plain space instead"),
}
"""Characters that word processors and web pages use instead of quotes and spaces."""


class Node(Struct, frozen=True):
    """A value and its position in the file. ``value`` is a plain scalar, a list of nodes, or a ``Table``. Line and column are counted from
    1."""

    value: Any
    line: int
    column: int = 1

    def plain(self) -> Any:
        """Returns the value without line numbers. If a key is set twice, the later value counts. ``null`` means "not set", so entries with
        ``null`` are left out."""
        if isinstance(self.value, Table):
            return {name: node.plain() for name, node in self.value.entries if node.value is not None}
        return [node.plain() for node in self.value if node.value is not None] if isinstance(self.value, list) else self.value

    def table(self) -> Table | None:
        """Returns the value if it is a table. A list of tables counts as one table: programs that convert HCL to JSON write blocks that
        way."""
        if isinstance(self.value, list) and all(isinstance(node.value, Table) for node in self.value):
            return Table(tuple(entry for node in self.value for entry in node.value.entries))
        return self.value if isinstance(self.value, Table) else None


class Table(Struct, frozen=True):
    """The entries of an object in their written order. Each node has the position of its key."""

    entries: tuple[tuple[str, Node], ...]


class _Token(Struct, frozen=True):
    kind: str
    text: str
    value: Any
    offset: int


class SyntaxProblem(Exception):
    """The syntax is wrong. The message says what was expected; line and column are counted from 1."""

    def __init__(self, message: str, line: int, column: int) -> None:
        super().__init__(message)
        self.line = line
        self.column = column


def read_json(text: str, *, about_comments: str = f"{NO_COMMENTS}: to use comments, write HCL and name the file .hcl") -> Table:
    """Parses ``text``, which must be a JSON object. An empty text or ``null`` gives an empty table."""
    if text.strip() in ("", "null"):
        return Table(())

    def refuse(word: str) -> NoReturn:
        raise SyntaxProblem(f"{word} is not JSON", 1, 1)

    try:
        # parse_int: Python refuses to convert thousands of digits. The reader below truncates them.
        if not isinstance(json.loads(text, parse_constant=refuse, parse_int=float), dict):
            raise SyntaxProblem("expected an object", 1, 1)
    except json.JSONDecodeError as error:
        offset, message = _explain_json_error(text, error, about_comments=about_comments)
        raise SyntaxProblem(message, text.count("\n", 0, offset) + 1, offset - text.rfind("\n", 0, offset)) from None
    except RecursionError:
        raise SyntaxProblem(f"nesting exceeds the limit of {DEPTH_MAX} levels", 1, 1) from None
    reader = _Reader(text, is_json=True)
    reader.take("{")
    return reader.table("}", depth=1)


def plain_json(text: str) -> Any:
    """Parses any JSON value, without line numbers. Raises ``ValueError`` with the position and the reason of a syntax error."""
    try:
        return json.loads(text)
    except json.JSONDecodeError as error:
        offset, message = _explain_json_error(text, error, about_comments=NO_COMMENTS)
        line, column = text.count("\n", 0, offset) + 1, offset - text.rfind("\n", 0, offset)
        raise ValueError(f"line {line}, column {column}: {message}") from None
    except RecursionError:
        raise ValueError("it is nested too deeply") from None


def _explain_json_error(text: str, error: json.JSONDecodeError, *, about_comments: str) -> tuple[int, str]:
    """Returns the offset and the reason of a JSON syntax error. Common mistakes have their own messages; others have that of the ``json``
    module."""
    before = text[: error.pos + 1].rstrip("}] \t\r\n")
    if before.endswith(",") and text[len(before) :].lstrip()[:1] in ("}", "]"):
        return len(before) - 1, "a comma with nothing after it, which JSON does not allow"
    if text.startswith(("#", "//", "/*"), error.pos):
        return error.pos, about_comments
    message = (error.msg[:1].lower() + error.msg[1:]).removesuffix(" enclosed in double quotes")
    return error.pos, _LOOKALIKES.get(text[error.pos : error.pos + 1], message)


def read_hcl(text: str) -> Table:
    """Parses ``text``, which is HCL or JSON. Consul too accepts JSON as HCL, but without comments."""
    first = _TOKEN.match(text)
    if text[first.end() if first and first["space"] else 0 :].lstrip().startswith("{"):
        return read_json(_STRING_OR_COMMENT.sub(_blank_comment, text), about_comments="unterminated comment: expected */")
    return read_blocks(text)


def read_blocks(text: str) -> Table:
    """Parses ``text``, which is HCL and not JSON."""
    return _Reader(text, is_json=False).table("", depth=0)


def _blank_comment(found: re.Match[str]) -> str:
    """Replaces a comment with spaces, which preserves the lines and columns of the following text."""
    return re.sub(r"[^\n]", " ", found[0]) if found["comment"] else found[0]


class _Reader:
    """Recursive descent parser with one token of lookahead."""

    def __init__(self, text: str, *, is_json: bool) -> None:
        self._text, self._is_json = text, is_json
        self._offset = 0
        self._last_position = (0, 1, 0)
        self._may_be_secret = False
        """Whether the current entry, or the one before it, may contain a secret. Messages then quote nothing."""
        self._next = self._token()

    def table(self, end: str, *, depth: int) -> Table:
        """Reads the entries up to and including ``end``; if ``end`` is empty, up to the end of the text."""
        entries, is_secret = [], self._may_be_secret
        while not (self._next.kind == "end" if not end else self._next.text == end):
            if self._next.kind not in ("name", "string"):
                self._fail(f"expected a key{f' or {end}' if end else ''}")
            follows_secret, self._may_be_secret = self._may_be_secret, is_secret
            entries.append(self._entry(depth, follows_secret=follows_secret))
            if self._next.text == ",":
                self._advance()
        if end:
            self._advance()
        return Table(tuple(entries))

    def take(self, text: str) -> None:
        """Consumes the punctuation mark ``text``, which must be the next token."""
        if self._next.text != text:
            self._fail(f"expected {text}")
        self._advance()

    def _entry(self, depth: int, *, follows_secret: bool = False) -> tuple[str, Node]:
        key = self._advance()
        name, position = key.value, self._position(key)
        follows_secret |= self._may_be_secret
        self._may_be_secret |= SECRET_NAME.search(name) is not None
        if self._next.kind in ("name", "string"):  # a label: service "web" { ... }
            label, node = self._entry(self._deeper(depth))
            return name, Node(Table(((label, node),)), *position)
        if self._next.text in ("=", ":") and self._next.kind == "mark":
            self._advance()
        elif self._next.text != "{":
            self._fail(f"expected = or {{ after {HIDDEN if follows_secret else name}")
        return name, Node(self._value(depth), *position)

    def _value(self, depth: int) -> Any:
        token = self._next
        if token.kind in ("string", "number", "heredoc"):
            return self._advance().value
        if token.kind == "name" and token.text in _WORDS:
            self._advance()
            return _WORDS[token.text]
        if token.text == "{":
            self._advance()
            return self.table("}", depth=self._deeper(depth))
        if token.text == "[":
            self._advance()
            return self._list(self._deeper(depth))
        return self._fail("expected a value" + (": strings must be quoted" if token.kind == "name" else ""))

    def _list(self, depth: int) -> list[Node]:
        items = []
        while self._next.text != "]":
            position = self._position(self._next)
            items.append(Node(self._value(depth), *position))
            if self._next.text != "]":
                self.take(",") if self._next.text == "," else self._fail("expected , or ]")
        self._advance()
        return items

    def _deeper(self, depth: int) -> int:
        if depth >= DEPTH_MAX:
            self._fail(f"nesting exceeds the limit of {DEPTH_MAX} levels")
        return depth + 1

    def _advance(self) -> _Token:
        token, self._next = self._next, self._token()
        return token

    def _token(self) -> _Token:
        found = _TOKEN.match(self._text, self._offset)
        if found is not None and found.lastgroup == "space":
            self._offset = found.end()
            found = _TOKEN.match(self._text, self._offset)
        start = self._offset
        if found is None:
            if start >= len(self._text):
                return _Token("end", "", None, start)
            self._fail_at(start, self._explain_bad_token(start))
        self._offset = found.end()
        if found["heredoc"]:
            return _Token("heredoc", found[0], self._heredoc(found, start), start)
        kind, text = next(name for name in ("string", "number", "name", "mark") if found[name]), found[0]
        return _Token(kind, "" if kind == "string" else text, self._scalar(kind, text, start), start)

    def _scalar(self, kind: str, text: str, start: int) -> Any:
        if kind == "string":
            return json.loads(text) if self._is_json else self._unescape(text[1:-1], start)
        if kind != "number":
            return text
        if "x" in text.lower():
            return int(text, 16)
        return float(text) if re.search(r"[.eE]", text) else int(text[:_DIGITS_MAX])

    def _unescape(self, text: str, start: int) -> str:
        def one(found: re.Match[str]) -> str:
            code = found[1] or found[2] or found[3]
            if code or found[4]:
                number = int(code, 16) if code else int(found[4], 8)
                return chr(number) if number < 0x110000 else self._fail_at(start, f"{found[0]} is not a valid Unicode character")
            return _ESCAPED[found[5]] if found[5] in _ESCAPED else self._fail_at(start, f"unknown escape {found[0]} in a string")

        return _ESCAPE.sub(one, decode_byte_escapes(text))

    def _heredoc(self, found: re.Match[str], start: int) -> str:
        end = re.compile(rf"^([ \t]*){found['marker']}[ \t]*\r?$", re.MULTILINE).search(self._text, self._offset)
        if end is None:
            self._fail_at(start, f"unterminated heredoc <<{found['marker']}: expected a line with {found['marker']}")
        body = self._text[self._offset : end.start()].replace("\r\n", "\n")
        self._offset = end.end()
        if not found["indented"]:
            return body
        # As in Consul: removes the indentation of the end marker, if every line has it.
        lines = body.splitlines(keepends=True)
        return "".join(line.removeprefix(end[1]) for line in lines) if all(line.startswith(end[1]) for line in lines) else body

    def _explain_bad_token(self, offset: int) -> str:
        rest = self._text[offset : offset + 2]
        if rest[0] == '"':
            return "unterminated string: expected a closing quote on the same line"
        if rest == "/*":
            return "unterminated comment: expected */"
        if rest[0].isdigit() or rest[0] == "-":
            return "expected a number: a value with a unit must be quoted"
        return _LOOKALIKES.get(rest[0], f"unexpected character {rest[0]!r}")

    def _position(self, token: _Token) -> tuple[int, int]:
        """Returns line and column of a token. Counts from the last requested position, so that a large file is scanned only once."""
        offset, line, line_start = self._last_position if self._last_position[0] <= token.offset else (0, 1, 0)
        if line_count := self._text.count("\n", offset, token.offset):
            line += line_count
            line_start = self._text.rfind("\n", offset, token.offset) + 1
        self._last_position = (token.offset, line, line_start)
        return line, token.offset - line_start + 1

    def _fail(self, expected: str) -> NoReturn:
        token = self._next
        found = "found end of file" if token.kind == "end" else f"found {json.dumps(token.value) if token.kind == 'string' else token.text}"
        is_quoted = not self._may_be_secret or token.kind in ("end", "mark")
        self._fail_at(token.offset, f"{expected}, {found}" if is_quoted else expected)

    def _fail_at(self, offset: int, message: str) -> NoReturn:
        line_start = self._text.rfind("\n", 0, offset) + 1
        raise SyntaxProblem(message, self._text.count("\n", 0, offset) + 1, offset - line_start + 1)
