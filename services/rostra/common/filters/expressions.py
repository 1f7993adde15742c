"""Compiles filter expressions in Consul's grammar (https://developer.hashicorp.com/consul/api-docs/features/filtering) to predicates.

::

    or     := and { "or" and }
    and    := not { "and" not }
    not    := [ "not" ] ( "(" or ")" | match )
    match  := selector ( "==" | "!=" ) value  |  selector "is" [ "not" ] "empty"
            | value [ "not" ] "in" selector   |  selector [ "not" ] "contains" value  |  selector [ "not" ] "matches" value

An expression is checked against the schema of the endpoint before any record is read. Errors give the position in the expression.
"""

import re
from collections.abc import Callable
from functools import lru_cache
from typing import Any, Final

from msgspec import Struct

from rostra.common.filters.selectors import FieldKind, Schema, Selected, UnknownValue, select
from rostra.common.text.patterns import MAX_SIZE, PatternError, compile_pattern
from rostra.common.text.text_files import decode_byte_escapes
from rostra.errors import BadRequest

type Predicate = Callable[[Any], bool]

MAX_LENGTH: Final = 4096
MAX_DEPTH: Final = 64

_TOKEN: Final = re.compile(
    r'(?P<space>[ \t\r\n]+)|(?P<string>"(?:[^"\\\n]|\\.)*")|(?P<raw>`[^`]*`)|(?P<number>-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?)'
    r"|(?P<word>[a-zA-Z][a-zA-Z0-9_]*)|(?P<sign>==|!=|[().\[\]])"
)
_ESCAPE: Final = re.compile(r"\\(?:([abfnrtv\\\"'])|x([0-9a-fA-F]{2})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|([0-7]{3}))")
_LETTERS: Final = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}
_VALUES: Final = frozenset({"string", "raw", "number", "word"})
_BOOLEANS: Final = {"1": True, "t": True, "T": True, "TRUE": True, "true": True, "True": True} | {
    "0": False, "f": False, "F": False, "FALSE": False, "false": False, "False": False
}  # fmt: skip


class Token(Struct, frozen=True):
    """A token of the expression. The last token has the kind "end"."""

    kind: str
    text: str
    offset: int


@lru_cache(maxsize=512)
def compile_filter(text: str, schema: Schema) -> Predicate:
    """Compiles an expression to a predicate on records of this schema. Raises ``BadRequest`` with the problem and its position."""
    if len(text) > MAX_LENGTH:
        raise BadRequest(f"Failed to create boolean expression evaluator: longer than {MAX_LENGTH} characters", field="filter")
    return _Parser(text, schema).parse()


def _any_of(parts: list[Predicate]) -> Predicate:
    match parts:
        case [part]:
            return part
        case [first, second]:  # the most frequent case: a generator for each record would cost more than both parts
            return lambda record: first(record) or second(record)
        case _:
            pass  # any other number: below
    return lambda record: any(part(record) for part in parts)


def _all_of(parts: list[Predicate]) -> Predicate:
    match parts:
        case [part]:
            return part
        case [first, second]:
            return lambda record: first(record) and second(record)
        case _:
            pass  # any other number: below
    return lambda record: all(part(record) for part in parts)


def _error(text: str, offset: int, problem: str) -> BadRequest:
    """Creates an error with line, column and offset, counted as in Consul."""
    line = text.count("\n", 0, offset) + 1
    column = offset - (text.rfind("\n", 0, offset) + 1) + 1
    return BadRequest(f"Failed to create boolean expression evaluator: {line}:{column} ({offset}): {problem}", field="filter")


def _tokens(text: str) -> list[Token]:
    tokens, offset = [], 0
    while offset < len(text):
        found = _TOKEN.match(text, offset)
        if found is None:
            raise _error(text, offset, "unterminated string" if text[offset] in '"`' else f'unexpected "{text[offset]}"')
        assert found.lastgroup is not None
        if found.lastgroup != "space":
            tokens.append(Token(found.lastgroup, found[0], offset))
        offset = found.end()
    return [*tokens, Token("end", "", len(text))]


class _Parser:
    """A recursive-descent parser. Each grammar rule is a method that returns a predicate."""

    def __init__(self, text: str, schema: Schema) -> None:
        self._text = text
        self._schema = schema
        self._tokens = _tokens(text)
        self._next = 0
        self._depth = 0
        self._negations = 0
        """The number of "not" operators around the current position."""
        self._size_of_patterns = 0

    def parse(self) -> Predicate:
        predicate = self._or()
        if self._peek.kind != "end":
            raise self._error('expected "and", "or" or the end of the expression')
        return predicate

    def _or(self) -> Predicate:
        parts = [self._and()]
        while self._take("or"):
            parts.append(self._and())
        return _any_of(parts)

    def _and(self) -> Predicate:
        parts = [self._not()]
        while self._take("and"):
            parts.append(self._not())
        return _all_of(parts)

    def _not(self) -> Predicate:
        self._depth += 1
        if self._depth > MAX_DEPTH:
            raise self._error(f"nesting exceeds the limit of {MAX_DEPTH} levels")
        try:
            if self._take("not"):
                self._negations += 1
                inner = self._not()
                self._negations -= 1
                return lambda record: not inner(record)
            if self._take("("):
                inner = self._or()
                self._expect(")")
                return inner
            test = self._match()
            return self._fail_closed(test) if self._schema.has_unknowns else test
        finally:
            self._depth -= 1

    def _match(self) -> Predicate:
        first = self._peek
        if first.kind not in _VALUES:
            raise self._error('expected "(", "not", a selector or a value')
        value = self._value()
        negated = self._take("not")
        if self._take("in"):
            return self._contains(self._selected(), value, negated)
        if first.kind != "word":
            raise self._error('expected "in" or "not in"')
        # No "in" follows, so the value was a selector: go back, and read it again as one.
        saved_next, self._next = self._next, self._tokens.index(first)
        selected = self._selected()
        self._next = saved_next
        return self._test(selected, negated)

    def _test(self, selected: Selected, negated: bool) -> Predicate:
        operator = self._peek
        if self._take("contains"):
            return self._contains(selected, self._value(), negated)
        if self._take("matches"):
            return self._matches(selected, operator, negated)
        if not negated and (self._take("==") or self._take("!=")):
            return self._equals(selected, operator)
        if not negated and self._take("is"):
            negated = self._take("not")
            self._expect("empty")
            if selected.kind not in (FieldKind.TEXTS, FieldKind.MAP, FieldKind.LIST):
                raise self._mismatch(selected, operator, "is empty")
            return selected.predicate(lambda value: bool(value) is negated)
        raise self._error('expected "==", "!=", "is", "contains", "matches", "in" or "not"')

    def _contains(self, selected: Selected, value: Token, negated: bool) -> Predicate:
        """Tests for a substring of a text, an item of a list or a key of a map."""
        if selected.kind not in (FieldKind.TEXT, FieldKind.TEXTS, FieldKind.MAP):
            raise self._mismatch(selected, value, "in")
        wanted = self._text_of(value)
        return selected.predicate(lambda found: (found is not None and wanted in found) is not negated)

    def _matches(self, selected: Selected, operator: Token, negated: bool) -> Predicate:
        token = self._peek
        pattern = self._text_of(self._value())
        if selected.kind is not FieldKind.TEXT:
            raise self._mismatch(selected, operator, "matches")
        try:
            self._size_of_patterns += compile_pattern(pattern).size
        except PatternError as error:
            raise _error(self._text, token.offset, str(error)) from None
        if self._size_of_patterns > MAX_SIZE:
            raise _error(self._text, token.offset, "the patterns are too large")
        test = selected.predicate(lambda found: (found is not None and compile_pattern(pattern).is_found_in(found)) is not negated)
        return self._fail_closed(test)

    def _fail_closed(self, test: Predicate) -> Predicate:
        """Wraps a test for the case that a value is unknown, or too long for a pattern. The test then returns the result that counts
        against the whole expression: False, or True under an odd number of ``not``."""
        result = self._negations % 2 == 1

        def decide(record: Any) -> bool:
            try:
                return test(record)
            except UnknownValue, PatternError:
                return result

        return decide

    def _equals(self, selected: Selected, operator: Token) -> Predicate:
        token = self._peek
        wanted, negated = self._typed(selected, self._text_of(self._value()), token, operator), operator.text == "!="
        return selected.predicate(lambda found: (found == wanted) is not negated)

    def _typed(self, selected: Selected, text: str, token: Token, operator: Token) -> str | int | bool:
        match selected.kind:
            case FieldKind.TEXT:
                return text
            case FieldKind.NUMBER if re.fullmatch(r"[+-]?[0-9]{1,19}", text):
                return int(text)
            case FieldKind.TRUTH if text in _BOOLEANS:
                return _BOOLEANS[text]
            case FieldKind.NUMBER | FieldKind.TRUTH:
                word = "a whole number" if selected.kind is FieldKind.NUMBER else "true or false"
                raise _error(self._text, token.offset, f'invalid value "{text}" for selector "{selected.name}": expected {word}')
            case _:
                raise self._mismatch(selected, operator, operator.text)

    # Tokens

    @property
    def _peek(self) -> Token:
        return self._tokens[self._next]

    def _take(self, text: str) -> bool:
        """Consumes the next token and returns True if it is this word or sign."""
        token = self._peek
        if token.text != text or token.kind not in ("word", "sign"):
            return False
        self._next += 1
        return True

    def _expect(self, text: str) -> None:
        if not self._take(text):
            raise self._error(f'expected "{text}"')

    def _value(self) -> Token:
        """Reads a value. An unquoted value may also be a selector, so its whole path is read."""
        token = self._peek
        if token.kind not in _VALUES:
            raise self._error("expected a value")
        self._next += 1
        if token.kind == "word":
            end = self._path(self._next - 1)[1]
            token = Token("word", self._text[token.offset : end], token.offset)
        return token

    def _path(self, start: int) -> tuple[list[str], int]:
        """Reads the selector at token ``start``. Returns its parts and its end position in the text."""
        first = self._tokens[start]
        parts, end = [first.text], first.offset + len(first.text)
        self._next = start + 1
        while self._peek.text in (".", "[") and self._peek.kind == "sign":
            if self._take("."):
                token = self._peek
                if token.kind != "word":
                    raise self._error("expected a name")
                parts.append(token.text)
                self._next += 1
            else:
                self._next += 1
                token = self._peek
                if token.kind not in ("string", "raw"):
                    raise self._error("expected a quoted key")
                parts.append(self._text_of(token))
                self._next += 1
                token = self._peek
                self._expect("]")
            end = token.offset + len(token.text)
        return parts, end

    def _selected(self) -> Selected:
        token = self._peek
        if token.kind != "word":
            raise self._error("expected a selector")
        parts, end = self._path(self._next)
        selected = select(self._schema, parts)
        if selected is None:
            raise _error(self._text, token.offset, f'Selector "{self._text[token.offset : end]}" is not valid')
        return selected

    def _text_of(self, token: Token) -> str:
        if token.kind == "raw":
            return token.text[1:-1]
        return self._unquote(token) if token.kind == "string" else token.text

    def _unquote(self, token: Token) -> str:
        body = token.text[1:-1]
        rest = _ESCAPE.sub("", body)
        if "\\" in rest:
            raise _error(self._text, token.offset, "unknown escape sequence in the string")
        return _ESCAPE.sub(_unescape, decode_byte_escapes(body))

    def _error(self, problem: str) -> BadRequest:
        return _error(self._text, self._peek.offset, problem)

    def _mismatch(self, selected: Selected, token: Token, operator: str) -> BadRequest:
        return _error(self._text, token.offset, f'Invalid match operator "{operator}" for selector "{selected.name}"')


def _unescape(found: re.Match[str]) -> str:
    letter, *numbers = found.groups()
    if letter:
        return _LETTERS.get(letter, letter)
    number = int(next(filter(None, numbers[:3])), 16) if any(numbers[:3]) else int(numbers[3], 8)
    return chr(number) if number <= 0x10FFFF else "\ufffd"
