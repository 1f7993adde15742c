"""Regular expressions in RE2's syntax (https://github.com/google/re2/wiki/Syntax), as in Consul and Serf. A pattern matches anywhere in a
text unless it is anchored.

Patterns come from any client and run on the event loop. Python's ``re`` backtracks, so ``(a+)+$`` would block the process. RE2 needs time
proportional to at most the product of the pattern's size and the text's length, and this module limits both.
"""

import re
from collections.abc import Sequence
from functools import lru_cache
from typing import Any, Final

import re2
from msgspec import Struct

MAX_LENGTH: Final = 512
MAX_MEMORY: Final = 256 * 1024
"""The memory limit for one pattern, in bytes: its program, and the states that RE2 caches during searches. ``(a{100}){100}``, for example,
exceeds it."""
MAX_PATTERNS: Final = 256
"""The number of cached patterns. The longest possible filter has fewer, so no filter recompiles its patterns for each record."""
MAX_SIZE: Final = 20_000
"""Limit on the total size, in RE2 instructions, of all patterns in one filter or query. Patterns of that size take about 30 ms to
compile."""
MAX_WORK: Final = 5_000_000
"""Limit on the size of a pattern times the bytes of a text. The worst patterns then take about 75 ms, usual ones less than 1 ms."""

_UNICODE_CLASS_SIZE: Final = 1000
"""The size charged for each Unicode class. A class like ``\\pL`` takes long to parse, even if the program does not need it."""
_REASONS: Final = {"missing )": "missing closing )", "missing ]": "missing closing ]"}
"""Maps RE2's error texts to Consul's."""
_PART: Final = re.compile(
    r"(?P<opening>\A(?:\(\?[is]+\))?(?=\{)|\||\((?:\?:|(?P<name>\?P<[^>]*>))?)(?P<brace>\{)?"  # a position with nothing to repeat
    r"|\{[0-9]{1,4}(?:,[0-9]{0,4})?\}"  # a count
    r"|\[\^?\]?(?:\[:\^?[a-z]+:\]|\\.|[^\]])*+\]?"  # a class
    r"|\\Q.*?(?:\\E|\Z)|\\x\{\w*\}|\\.",  # an escape
    re.DOTALL,
)
_PART_OF_CLASS: Final = re.compile(r"\[:\^?[a-z]+:\]|\\.|(?<!\A)\[", re.DOTALL)


class PatternError(Exception):
    """The pattern is invalid or too large, a text is too long for it, or RE2 cannot be loaded. The text gives the reason."""


class Pattern(Struct, frozen=True):
    """A compiled pattern. Its searches raise ``PatternError`` if they would exceed ``MAX_WORK``."""

    program: Any
    size: int
    """About the number of instructions: 1 for an ASCII letter, 8 for ``.``."""

    def is_found_in(self, text: str) -> bool:
        return self._search(text) is not None

    def groups_in(self, text: str) -> Sequence[str]:
        """Returns the text of the first match followed by those of its groups, or an empty sequence if nothing matches. A group that did
        not participate has an empty text."""
        found = self._search(text)
        return [part.decode(errors="replace") for part in (found[0], *found.groups(b""))] if found else ()

    def _search(self, text: str) -> Any:
        data = text.encode(errors="surrogatepass")
        if len(data) * self.size > MAX_WORK:
            raise PatternError("matching the pattern would take too long")
        return self.program.search(data)


@lru_cache(maxsize=MAX_PATTERNS)
def compile_pattern(pattern: str, *, ignore_case: bool = False, has_groups: bool = False) -> Pattern:
    """Compiles a pattern, or returns it from the cache. Raises ``PatternError``.

    Call this again instead of keeping the result, which uses up to ``MAX_MEMORY``. ``has_groups`` is required for ``groups_in``, and makes
    searches slower.
    """
    if len(pattern) > MAX_LENGTH:
        raise PatternError(f"the pattern exceeds the limit of {MAX_LENGTH} characters")
    least_size = _UNICODE_CLASS_SIZE * re.findall(r"\\.", pattern.lower(), re.DOTALL).count("\\p")
    if least_size > MAX_SIZE:
        raise PatternError("the pattern is too large")
    options = re2.Options()
    options.max_mem, options.log_errors = MAX_MEMORY, False
    options.case_sensitive, options.never_capture = not ignore_case, not has_groups
    try:
        program = re2.compile(_PART.sub(_to_re2_syntax, pattern).encode(errors="surrogatepass"), options)
    except re2.error as error:
        reason = error.args[0].partition(b":")[0].decode()
        problem = "the pattern is too large" if "too large" in reason else f"{_REASONS.get(reason, reason)} in the pattern"
        raise PatternError(problem) from None
    re2.purge()  # the library's own cache would keep more patterns alive
    return Pattern(program, max(program.programsize, least_size))


def _to_re2_syntax(found: re.Match[str]) -> str:
    """Rewrites one part of a pattern in RE2's syntax. Stored templates and binding rules can have five spellings that RE2 refuses or
    reads differently: ``(?P<any name>a)``, ``{2}`` after nothing, ``a{02}``, ``\\é`` and ``[[:no class:]]``."""
    part = found[0]
    if found.lastgroup:
        return ("(" if found["name"] else found["opening"]) + ("\\{" if found["brace"] else "")
    if part.startswith("{"):
        return re.sub(r"\b0+(?=[0-9])", "", part)
    if part.startswith("[") and found.re is _PART:
        return _PART_OF_CLASS.sub(_to_re2_syntax, part)
    if part == "[":
        return "\\["
    return part[1] if len(part) == 2 and not part.isascii() else part
