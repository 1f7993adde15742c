"""Flags in Consul's style, which is that of Go's ``flag`` package: ``-flag value``, ``-flag=value`` and ``--flag`` are one, a switch
may say ``-flag=false``, names are never abbreviated, and a value may begin with a dash.

Consul's flags end at the first argument, and a line that Consul accepts means the same here. In other lines, flags may also follow the
arguments. After ``--`` everything is an argument.
"""

from __future__ import annotations

import re
import sys
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from types import SimpleNamespace

from rostra.cli.output import complain
from rostra.common.terminal import width
from rostra.errors import BadRequest

HELP_FLAGS = ("-h", "-help", "--h", "--help")
WIDTH = 80
"""Of help that goes to a file; on a terminal it is as wide as that."""
_OWN = "Command options"
HTTP = "HTTP API options"
_TRUE = ("1", "t", "T", "true", "TRUE", "True")
_FALSE = ("0", "f", "F", "false", "FALSE", "False")
"""The spellings that Go's ``flag`` package takes."""
_IGNORE_ARGUMENTS = (
    "acl auth-method", "acl binding-rule", "acl policy", "acl role", "acl token", "info", "keygen", "keyring", "maint", "members",
    "monitor", "operator", "reload", "tls", "version",
)  # fmt: skip
"""The beginnings of the commands that take no arguments, and for which Consul ignores the rest of the line from the first one on."""

Namespace = SimpleNamespace
"""The values of the flags by name, with ``_`` for each dash."""


class HelpAsked(Exception):
    """Instead of flags, help was asked for. Who catches it shows ``parser``'s, or reads its flags."""

    def __init__(self, parser: Parser) -> None:
        super().__init__()
        self.parser = parser


class Flag:
    """One flag. ``metavar`` names its value, and is empty for a switch. With a list as ``default``, its values add up. ``convert`` raises
    ``ValueError`` with the reason."""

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
    """The flags of one command. ``arguments`` names what follows the flags, as the usage line shows it, and is empty for nothing.

    ``ends_at_arguments``: the first word that is no flag begins another program's command line, flags of its own included.
    ``has_data``: the arguments are a name and its data. The data may look like a flag, and no message repeats it.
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
        self._take_word: set[str] = set()
        """The switches whose value may be the next word."""
        self._sections: dict[str, list[Flag]] = {}
        self._section = _OWN

    def section(self, title: str) -> None:
        """Flags added from here on stand under this title in the help."""
        self._section = title

    def switch(self, name: str, text: str, *, default: bool = False, takes_word: bool = False) -> None:
        """A flag that is on or off. ``takes_word``: ``true`` or ``false`` may follow as a word, because Consul's flag has a value."""
        if takes_word:
            self._take_word.add(name)
        self._add(Flag(name, text, default, "", _boolean))

    def value(self, name: str, text: str, *, default: str | None = "", metavar: str = "value", choices: Sequence[str] = ()) -> None:
        """A flag with one value; of several, the last counts. With the default ``None``, an empty value differs from none."""
        self._add(Flag(name, text, default, metavar, choices=choices))

    def number(self, name: str, text: str, *, default: int | None = 0) -> None:
        self._add(Flag(name, text, default, "number", _whole))

    def unsigned(self, name: str, text: str, *, default: int | None = 0) -> None:
        """A whole number of 64 bits without a sign."""
        self._add(Flag(name, text, default, "number", _unsigned))

    def duration(self, name: str, text: str) -> None:
        """Seconds, written as ``1.5s`` or ``2m``; 0 if it is not given."""
        self._add(Flag(name, text, 0.0, "duration", _duration))

    def values(self, name: str, text: str, *, metavar: str = "value", convert: Callable[[str], object] = str) -> None:
        """A flag that may be given several times; its values add up."""
        self._add(Flag(name, text, [], metavar, convert))

    def _add(self, flag: Flag) -> None:
        assert flag.name not in self.flags, flag.name
        self.flags[flag.name] = flag
        self._sections.setdefault(self._section, []).append(flag)

    def parse(self, arguments: Sequence[str]) -> Namespace:
        """The flags' values by name, and what follows them as ``arguments``.

        Raises ``HelpAsked`` for ``-h`` anywhere, and ``BadRequest`` for a flag that does not exist, a value that is missing or
        wrong, and too many arguments.
        """
        flags, rest = self._divide(arguments)
        if len(rest) > self._arguments_max:
            raise self._refusal(f"too many arguments (expected {self._arguments_max}, got {len(rest)})")
        values = {flag.attribute: flag.default for flag in self.flags.values()}
        for flag, text in flags:
            value, earlier = self._converted(flag, text), values[flag.attribute]
            values[flag.attribute] = [*earlier, value] if isinstance(earlier, list) else value
        return Namespace(**values, arguments=rest)

    def _converted(self, flag: Flag, text: str) -> object:
        if flag.choices and text not in flag.choices:
            raise self._refusal(f"-{flag.name}: invalid choice: {text!r} (choose from {', '.join(map(repr, flag.choices))})")
        try:
            return flag.convert(text)
        except ValueError as error:
            raise self._refusal(f"-{flag.name}: {error}") from None

    def _divide(self, arguments: Sequence[str]) -> tuple[list[tuple[Flag, str]], list[str]]:
        flags: list[tuple[Flag, str]] = []
        rest: list[str] = []
        words = deque(arguments)
        while words:
            word = words.popleft()
            if word in HELP_FLAGS:
                raise HelpAsked(self)
            if word == "--":
                break
            if word.startswith("-") and word != "-":
                flags.append(self._one_flag(word, words, may_be_data=self._has_data and bool(rest)))
                continue
            rest.append(word)
            if self._ends_at_arguments or (len(rest) == 1 and self._flags_end_before(words)):
                break
        rest += words
        if rest and self._ignores_arguments:
            complain(f"Warning: {self.prog} takes no arguments, so the last {len(rest)} words of the line are ignored. Is a quote missing?")
            rest = []
        return flags, rest

    def _flags_end_before(self, words: Sequence[str]) -> bool:
        """Whether Consul accepts these words behind the first argument, and so takes none of them as a flag."""
        if any(word in HELP_FLAGS for word in words):
            return False
        if not self._has_data or len(words) != 1:
            return self._ignores_arguments
        if words[0].startswith("-") and (name := _split(words[0])[0]) in self.flags:
            complain(f"Warning: the last word looks like the flag -{name}, but is taken as data. Put flags before the arguments.")
        return True

    def _one_flag(self, word: str, words: deque[str], *, may_be_data: bool) -> tuple[Flag, str]:
        name, equals, value = _split(word)
        if name not in self.flags:
            shown = "" if may_be_data or not re.fullmatch(r"\w[\w.-]{0,63}", name) else f": -{name}"
            hint = did_you_mean(name, self.flags, prefix="-") or ("" if shown else " (put -- before data that begins with a dash)")
            raise self._refusal(f"flag provided but not defined{shown}{hint}")
        flag = self.flags[name]
        if equals:
            return flag, value
        if not flag.metavar:
            return flag, words.popleft() if name in self._take_word and words and words[0] in _TRUE + _FALSE else "true"
        if not words:
            raise self._refusal(f"flag needs an argument: -{name}")
        return flag, words.popleft()

    def _refusal(self, message: str) -> BadRequest:
        return BadRequest(f"{self.prog}: {message}; {self.prog} -h lists the flags")

    def format_help(self) -> str:
        """Consul's layout: usage, what it does, then each flag with its text below it; but the command's own come first."""
        import textwrap  # here and below: only help pays for it

        usage = f"Usage: {self.prog} [options] {self.usage_arguments}".rstrip()
        paragraphs = textwrap.dedent(self.description).strip("\n").split("\n\n")
        parts = [usage, *map(_folded, paragraphs)]
        for title, flags in sorted(self._sections.items(), key=lambda section: section[0] != _OWN):
            parts.append(title)
            parts.extend(_described(flag) for flag in sorted(flags, key=lambda flag: flag.attribute))
        return "\n\n".join(parts) + "\n"


def _folded(paragraph: str) -> str:
    """Text of a description; what is indented is an example, and stays."""
    import textwrap

    if paragraph.startswith(" "):
        return textwrap.indent(paragraph.rstrip(), "  ")
    return textwrap.fill(paragraph, width(WIDTH), initial_indent="  ", subsequent_indent="  ")


def _described(flag: Flag) -> str:
    import textwrap

    name = f"-{flag.name}" + (f"=<{flag.metavar}>" if flag.metavar else "")
    text = flag.text
    if flag.choices:
        text += f" One of {', '.join(flag.choices)}."
    if flag.default:
        text += f" Default: {'true' if flag.default is True else flag.default}."
    return f"  {name}\n{textwrap.fill(text, width(WIDTH), initial_indent='     ', subsequent_indent='     ')}"


def _split(word: str) -> tuple[str, str, str]:
    """The name of a flag, the equals sign if there is one, and the value."""
    return word.removeprefix("--").removeprefix("-").partition("=")


def _boolean(text: str) -> bool:
    if text not in _TRUE + _FALSE:
        raise ValueError(f"invalid boolean value {text!r}")
    return text in _TRUE


def _whole(text: str) -> int:
    """Go also takes other bases: ``0x10`` is 16, and ``010`` is 8. It refuses ``080``, which is 80 here."""
    for base in (0, 8, 10):
        with suppress(ValueError):
            return int(text, base)
    raise ValueError(f"invalid int value: {text!r}")


def _unsigned(text: str) -> int:
    try:
        number = _whole(text)
    except ValueError:
        number = -1
    if not 0 <= number < 2**64:
        raise ValueError(f"{text!r} is not a whole number from 0 to {2**64 - 1}")
    return number


def _duration(text: str) -> float:
    from rostra.common.text.durations import parse_duration  # only those who give one pay for it

    return parse_duration(text)


def key_value(text: str) -> tuple[str, str]:
    """``key=value``, for the flags that say so."""
    key, equals, value = text.partition("=")
    if not equals:
        raise ValueError(f'missing "=" in {text!r}')
    return key, value


def did_you_mean(name: str, known: Iterable[str], *, prefix: str = "") -> str:
    """A hint at the nearest of the known names, or nothing where none is near."""
    import difflib  # only a mistake pays for it

    nearest = difflib.get_close_matches(name, list(known), n=1)
    return f' (did you mean "{prefix}{nearest[0]}"?)' if nearest else ""


def add_http_flags(parser: Parser) -> None:
    """The flags of each command that asks an agent."""
    parser.section(HTTP)
    parser.value(
        "http-addr",
        "The address of the agent's HTTP API: host:port, http://host:port, https://host:port or unix://path. Also CONSUL_HTTP_ADDR; "
        "http://127.0.0.1:8500 if neither is given. CONSUL_HTTP_SSL=true makes an address without a scheme HTTPS.",
        metavar="address",
    )
    parser.value("token", "The ACL token to send. Also CONSUL_HTTP_TOKEN. A flag overrides both variables.")
    parser.value("token-file", "A file with the ACL token to send; it overrides -token. Also CONSUL_HTTP_TOKEN_FILE.", metavar="path")
    parser.value("ca-file", "A file of CA certificates for verifying the agent's certificate. Also CONSUL_CACERT.", metavar="path")
    parser.value("ca-path", "A directory of CA certificates for verifying the agent's certificate. Also CONSUL_CAPATH.", metavar="path")
    parser.value("client-cert", "The client certificate to present to the agent. Also CONSUL_CLIENT_CERT.", metavar="path")
    parser.value("client-key", "The private key of the client certificate. Also CONSUL_CLIENT_KEY.", metavar="path")
    parser.value("tls-server-name", "The name to expect in the agent's certificate. Also CONSUL_TLS_SERVER_NAME.", metavar="name")
    parser.section(_OWN)


def add_server_flags(parser: Parser) -> None:
    """Those, and the flags of each command that asks the servers of a datacenter through an agent."""
    add_http_flags(parser)
    parser.section(HTTP)
    parser.value("datacenter", "The datacenter to query. Defaults to the agent's datacenter.", metavar="name")
    parser.switch("stale", "Allow any server to respond, not only the leader. Faster, but the data may be stale.")
    parser.section(_OWN)
