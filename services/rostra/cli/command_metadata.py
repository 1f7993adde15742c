"""Describes all commands and their flags as data, for shell completion and the reference documentation.

The descriptions are derived from the tables that parse the command line.
"""

from collections.abc import Iterator
from typing import NamedTuple

from rostra.cli.flags import HelpRequested, Parser
from rostra.cli.main import COMMANDS, SERVERS, function_of
from rostra.config.key import Kind
from rostra.config.keys import GROUPS

FILE_METAVARS = ("path", "FILE", "DIR", "DESTINATION")
"""Placeholders in a usage text which indicate that the value is a path."""
FILE_FLAGS = ("config-file", "config-dir", "data-dir", "log-file", "pid-file")


class FlagText(NamedTuple):
    """One flag: its name without the dash, its help text, the placeholder of its value (empty for a switch), and the allowed values."""

    name: str
    text: str
    value: str = ""
    choices: tuple[str, ...] = ()
    is_file: bool = False


class CommandText(NamedTuple):
    """One command: its full name, its summary, its flags in order of name, and the usage text of its positional arguments."""

    command: str
    summary: str
    flags: tuple[FlagText, ...]
    arguments: str = ""

    @property
    def takes_files(self) -> bool:
        return any(word in self.arguments for word in FILE_METAVARS)


def commands() -> Iterator[CommandText]:
    """Yields every command in the order of ``rostra help -all``, which lists the server commands first."""
    server_flags = tuple(sorted(_server_flags()))
    for name, summary in SERVERS.items():
        yield CommandText(name, summary, server_flags)
    for name, summary in COMMANDS.items():
        if name == "help":  # its arguments name the command to describe
            yield CommandText(name, summary, (FlagText("all", "List all commands, and the exit codes."),), "[COMMAND]")
            continue
        parser = parser_of(name)
        yield CommandText(name, summary, tuple(sorted(_flags(parser))), parser.usage_arguments)


def parser_of(command: str) -> Parser:
    """Returns the parser of a command in ``COMMANDS``, by running it with ``-h`` and catching the request for help."""
    try:
        function_of(command)(["-h"])
    except HelpRequested as help_request:
        return help_request.parser
    raise AssertionError(f"{command} does not parse its flags first")


def _flags(parser: Parser) -> Iterator[FlagText]:
    for flag in parser.flags.values():
        yield FlagText(flag.name, flag.text, flag.metavar, tuple(flag.choices), flag.metavar in FILE_METAVARS)


def _server_flags() -> Iterator[FlagText]:
    for _, rows in GROUPS:
        for key in rows:
            for flag in key.flags:
                value = "" if key.kind is Kind.BOOL else key.kind.value
                yield FlagText(flag, key.help, value, key.choices, flag in FILE_FLAGS)
