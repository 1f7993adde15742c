"""Generates completion scripts, with one module for each shell: ``bash``, ``fish`` and ``zsh``.

Each module's ``script(commands)`` translates the command descriptions from ``rostra.cli.command_metadata`` into that shell's language. A
script contains all commands, so that completion does not start Python.

The rules are the same in all three shells. The leading words without a dash name the command. A word with a dash is one of its flags, as
``-flag value`` or ``-flag=value``. Other words are subcommands, values that the usage line lists, or files.
"""

from collections.abc import Sequence

from rostra.cli.command_metadata import CommandText

SUMMARY_OF_GROUP = "Commands of this group"


def words_after(prefix: str, commands: Sequence[CommandText]) -> dict[str, str]:
    """Returns the words that may follow ``prefix`` in the name of a command, each with its summary."""
    found: dict[str, str] = {}
    for command in commands:
        start = f"{prefix} " if prefix else ""
        if command.command.startswith(start) and command.command != prefix:
            word, _, more = command.command[len(start) :].partition(" ")
            found[word] = found.get(word, SUMMARY_OF_GROUP) if more else command.summary
    return found


def prefixes(commands: Sequence[CommandText]) -> list[str]:
    """Returns every prefix of whole words of every command name, including the empty prefix and the full name."""
    found = {""}
    for command in commands:
        parts = command.command.split()
        found.update(" ".join(parts[:count]) for count in range(1, len(parts) + 1))
    return sorted(found)


def values_listed(command: CommandText) -> tuple[str, ...]:
    """Returns the possible arguments if the usage line lists them, as in ``bash|zsh|fish``. Upper-case words are placeholders."""
    return tuple(command.arguments.split("|")) if "|" in command.arguments and command.arguments.islower() else ()
