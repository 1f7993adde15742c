"""Parses command-line flags in Consul's style, which is that of Go's ``flag`` package.

``-flag value``, ``-flag=value`` and ``--flag`` are equivalent. A switch accepts ``-flag=false``. Names are never abbreviated, and a value
may start with a dash. After ``--``, everything is an argument.

Consul stops parsing flags at the first argument. Any command line that Consul accepts means the same here. In other command lines, flags
may also follow the arguments.
"""

import re
import sys
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from types import SimpleNamespace
lazy import difflib
lazy import textwrap

from rostra.cli.output import print_error
from rostra.common.terminal import width
from rostra.errors import BadRequest
lazy from rostra.common.text.durations import parse_duration

HELP_FLAGS = ("-h", "-help", "--h", "--help")
WIDTH = 80
"""The width of help that is redirected to a file. On a terminal, help uses the terminal's width."""
_COMMAND_SECTION = "Command options"
HTTP_SECTION = "HTTP API options"
_TRUE = ("1", "t", "T", "true", "TRUE", "True")
_FALSE = ("0", "f", "F", "false", "FALSE", "False")
"""The spellings that Go's ``flag`` package accepts."""
_IGNORE_ARGUMENTS = (
    "acl auth-method", "acl binding-rule", "acl policy", "acl role", "acl token", "info", "keygen", "keyring", "maint", "members",
    "monitor", "operator", "reload", "tls", "version",
)  # fmt: skip
"""Prefixes of the commands that take no arguments. For these, Consul ignores everything from the first argument on."""

Namespace = SimpleNamespace
"""The values of the flags by name, with ``_`` for each dash."""


class HelpRequested(Exception):
    """Raised when the command line contains a help flag. The handler prints the help of ``parser``, or inspects its flags."""

    def __init__(self, parser: Parser) -> None:
        super().__init__()
        self.parser = parser


class Flag:
    """One flag. ``metavar`` is the placeholder for its value, and is empty for a switch.

    If ``default`` is a list, repeated values accumulate. ``convert`` raises ``ValueError`` with the reason for an invalid value.
    """

    def __init__(
        self, name: str, text: str, default: object, metavar: str, convert: Callable[[str], object] = str, choices: Sequence[str] = ()
    ) -> None:
        self.name = name
        self.text = text
        self.default = default
        self.metavar = metavar
        self.convert = convert
        self.choices = choices
        self.attribute = name.replace("-", "_")


class Parser:
    """Parses the flags of one command.

    ``arguments`` is the usage text of the positional arguments, and is empty if there are none.

    With ``ends_at_arguments``, the first argument starts the command line of another executable, including that executable's flags.

    With ``has_data``, the arguments are a name and its data. The data may look like a flag, and is never repeated in a message.
    """

    def __init__(
        self,
        command: str,
        description: str,
        *,
        arguments: str = "",
        arguments_max: int = sys.maxsize,
        ends_at_arguments: bool = False,
        has_data: bool = False,
    ) -> None:
        self.prog = f"rostra {command}"
        self.description = description
        self.flags: dict[str, Flag] = {}
        self.usage_arguments = arguments
        self._arguments_max = arguments_max if arguments else 0
        self._ends_at_arguments = ends_at_arguments
        self._has_data = has_data
        self._ignores_arguments = command.startswith(_IGNORE_ARGUMENTS)
        self._switches_with_value: set[str] = set()
        """The switches whose value may be the next word."""
        self._sections: dict[str, list[Flag]] = {}
        self._section = _COMMAND_SECTION

    def section(self, title: str) -> None:
        """Starts a section of the help, which lists the flags that are added from now on."""
        self._section = title

    def switch(self, name: str, text: str, *, default: bool = False, takes_word: bool = False) -> None:
        """Adds a boolean flag. With ``takes_word``, ``true`` or ``false`` may follow as a separate word, because Consul's flag takes a
        value."""
        if takes_word:
            self._switches_with_value.add(name)
        self._add(Flag(name, text, default, "", _boolean))

    def value(self, name: str, text: str, *, default: str | None = "", metavar: str = "value", choices: Sequence[str] = ()) -> None:
        """Adds a flag with one value. If it is repeated, the last value wins. A default of None distinguishes an absent flag from an empty
        value."""
        self._add(Flag(name, text, default, metavar, choices=choices))

    def number(self, name: str, text: str, *, default: int | None = 0) -> None:
        self._add(Flag(name, text, default, "number", _integer))

    def unsigned(self, name: str, text: str, *, default: int | None = 0) -> None:
        """Adds a flag whose value is an unsigned 64-bit integer."""
        self._add(Flag(name, text, default, "number", _unsigned))

    def duration(self, name: str, text: str) -> None:
        """Adds a flag for a duration such as ``1.5s`` or ``2m``. Its value is in seconds, and is 0 by default."""
        self._add(Flag(name, text, 0.0, "duration", _duration))

    def values(self, name: str, text: str, *, metavar: str = "value", convert: Callable[[str], object] = str) -> None:
        """Adds a flag that may be repeated. Its values are collected in a list."""
        self._add(Flag(name, text, [], metavar, convert))

    def _add(self, flag: Flag) -> None:
        assert flag.name not in self.flags, flag.name
        self.flags[flag.name] = flag
        self._sections.setdefault(self._section, []).append(flag)

    def parse(self, arguments: Sequence[str]) -> Namespace:
        """Returns the values of the flags by name, and the positional arguments as ``arguments``.

        Raises ``HelpRequested`` for ``-h`` anywhere. Raises ``BadRequest`` for an unknown flag, a missing or invalid value, or too many
        arguments.
        """
        flags, rest = self._separate_flags(arguments)
        if len(rest) > self._arguments_max:
            raise self._usage_error(f"too many arguments (expected {self._arguments_max}, got {len(rest)})")
        values = {flag.attribute: flag.default for flag in self.flags.values()}
        for flag, text in flags:
            value, earlier = self._converted(flag, text), values[flag.attribute]
            values[flag.attribute] = [*earlier, value] if isinstance(earlier, list) else value
        return Namespace(**values, arguments=rest)

    def _converted(self, flag: Flag, text: str) -> object:
        if flag.choices and text not in flag.choices:
            raise self._usage_error(f"-{flag.name}: invalid choice: {text!r} (choose from {', '.join(map(repr, flag.choices))})")
        try:
            return flag.convert(text)
        except ValueError as error:
            raise self._usage_error(f"-{flag.name}: {error}") from None

    def _separate_flags(self, arguments: Sequence[str]) -> tuple[list[tuple[Flag, str]], list[str]]:
        flags: list[tuple[Flag, str]] = []
        rest: list[str] = []
        words = deque(arguments)
        while words:
            word = words.popleft()
            if word in HELP_FLAGS:
                raise HelpRequested(self)
            if word == "--":
                break
            if word.startswith("-") and word != "-":
                flags.append(self._parse_flag(word, words, may_be_data=self._has_data and bool(rest)))
                continue
            rest.append(word)
            if self._ends_at_arguments or (len(rest) == 1 and self._flags_end_before(words)):
                break
        rest += words
        if rest and self._ignores_arguments:
            print_error(f"Warning: {self.prog} takes no arguments, so the last {len(rest)} words are ignored. Is a quote missing?")
            rest = []
        return flags, rest

    def _flags_end_before(self, words: Sequence[str]) -> bool:
        """Whether Consul accepts these words after the first argument, and therefore treats none of them as a flag."""
        if any(word in HELP_FLAGS for word in words):
            return False
        if not self._has_data or len(words) != 1:
            return self._ignores_arguments
        if words[0].startswith("-") and (name := _split(words[0])[0]) in self.flags:
            print_error(f"Warning: the last word looks like the flag -{name}, but is treated as data. Put flags before the arguments.")
        return True

    def _parse_flag(self, word: str, words: deque[str], *, may_be_data: bool) -> tuple[Flag, str]:
        name, equals, value = _split(word)
        if name not in self.flags:
            shown = "" if may_be_data or not re.fullmatch(r"\w[\w.-]{0,63}", name) else f": -{name}"
            hint = did_you_mean(name, self.flags, prefix="-") or ("" if shown else " (put -- before data that begins with a dash)")
            raise self._usage_error(f"flag provided but not defined{shown}{hint}")
        flag = self.flags[name]
        if equals:
            return flag, value
        if not flag.metavar:
            return flag, words.popleft() if name in self._switches_with_value and words and words[0] in _TRUE + _FALSE else "true"
        if not words:
            raise self._usage_error(f"flag needs an argument: -{name}")
        return flag, words.popleft()

    def _usage_error(self, message: str) -> BadRequest:
        return BadRequest(f"{self.prog}: {message}; {self.prog} -h lists the flags")

    def format_help(self) -> str:
        """Returns the help in Consul's layout: usage, description, and each flag with its text. Unlike in Consul, the command's own flags
        come first."""
        usage = f"Usage: {self.prog} [options] {self.usage_arguments}".rstrip()
        paragraphs = textwrap.dedent(self.description).strip("\n").split("\n\n")
        parts = [usage, *map(_wrap_paragraph, paragraphs)]
        for title, flags in sorted(self._sections.items(), key=lambda section: section[0] != _COMMAND_SECTION):
            parts.append(title)
            parts.extend(_flag_help(flag) for flag in sorted(flags, key=lambda flag: flag.attribute))
        return "\n\n".join(parts) + "\n"


def _wrap_paragraph(paragraph: str) -> str:
    """Wraps a paragraph of a description. An indented paragraph is an example, and is not wrapped."""
    if paragraph.startswith(" "):
        return textwrap.indent(paragraph.rstrip(), "  ")
    return textwrap.fill(paragraph, width(WIDTH), initial_indent="  ", subsequent_indent="  ")


def _flag_help(flag: Flag) -> str:
    name = f"-{flag.name}" + (f"=<{flag.metavar}>" if flag.metavar else "")
    text = flag.text
    if flag.choices:
        text += f" One of {', '.join(flag.choices)}."
    if flag.default:
        text += f" Default: {'true' if flag.default is True else flag.default}."
    return f"  {name}\n{textwrap.fill(text, width(WIDTH), initial_indent='     ', subsequent_indent='     ')}"


def _split(word: str) -> tuple[str, str, str]:
    """Returns the name of a flag, the equals sign if there is one, and the value."""
    return word.removeprefix("--").removeprefix("-").partition("=")


def _boolean(text: str) -> bool:
    if text not in _TRUE + _FALSE:
        raise ValueError(f"invalid boolean value {text!r}")
    return text in _TRUE


def _integer(text: str) -> int:
    """Parses an integer as Go does: ``0x10`` is 16, and ``010`` is 8. Unlike Go, it accepts ``080`` as 80."""
    for base in (0, 8, 10):
        with suppress(ValueError):
            return int(text, base)
    raise ValueError(f"invalid int value: {text!r}")


def _unsigned(text: str) -> int:
    try:
        number = _integer(text)
    except ValueError:
        number = -1
    if not 0 <= number < 2**64:
        raise ValueError(f"{text!r} is not a whole number from 0 to {2**64 - 1}")
    return number


def _duration(text: str) -> float:
    return parse_duration(text)


def key_value(text: str) -> tuple[str, str]:
    """Parses a flag value of the form ``key=value``."""
    key, equals, value = text.partition("=")
    if not equals:
        raise ValueError(f'missing "=" in {text!r}')
    return key, value


def did_you_mean(name: str, known: Iterable[str], *, prefix: str = "") -> str:
    """Returns a hint that names the most similar known name, or an empty string if none is similar."""
    closest = difflib.get_close_matches(name, list(known), n=1)
    return f' (did you mean "{prefix}{closest[0]}"?)' if closest else ""


def add_http_flags(parser: Parser) -> None:
    """Adds the flags that every command needs to connect to an agent."""
    parser.section(HTTP_SECTION)
    parser.value(
        "http-addr",
        "The address of the agent's HTTP API: host:port, http://host:port, https://host:port or unix://path. "
        "Defaults to CONSUL_HTTP_ADDR, or else http://127.0.0.1:8500. With CONSUL_HTTP_SSL=true, an address without a scheme uses HTTPS.",
        metavar="address",
    )
    parser.value("token", "The ACL token to send. Defaults to CONSUL_HTTP_TOKEN. Either token flag overrides both variables.")
    parser.value(
        "token-file", "A file with the ACL token to send; it overrides -token. Defaults to CONSUL_HTTP_TOKEN_FILE.", metavar="path"
    )
    parser.value("ca-file", "A file of CA certificates for verifying the agent's certificate. Defaults to CONSUL_CACERT.", metavar="path")
    parser.value(
        "ca-path", "A directory of CA certificates for verifying the agent's certificate. Defaults to CONSUL_CAPATH.", metavar="path"
    )
    parser.value("client-cert", "The client certificate to present to the agent. Defaults to CONSUL_CLIENT_CERT.", metavar="path")
    parser.value("client-key", "The private key of the client certificate. Defaults to CONSUL_CLIENT_KEY.", metavar="path")
    parser.value("tls-server-name", "The name to expect in the agent's certificate. Defaults to CONSUL_TLS_SERVER_NAME.", metavar="name")
    parser.section(_COMMAND_SECTION)


def add_server_flags(parser: Parser) -> None:
    """Adds the connection flags, and the flags of commands that query the servers of a datacenter through an agent."""
    add_http_flags(parser)
    parser.section(HTTP_SECTION)
    parser.value("datacenter", "The datacenter to query. Defaults to the agent's datacenter.", metavar="name")
    parser.switch("stale", "Allow any server to respond, not only the leader. Faster, but the data may be stale.")
    parser.section(_COMMAND_SECTION)
