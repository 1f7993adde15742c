"""The commands and flags of the release. The completion script for fish lists them all, one on a line."""

import re

import pytest

from .facts import assert_kept

pytestmark = [pytest.mark.ci, pytest.mark.process]

COMMAND = re.compile(r"(?m)^complete -c rostra -n '__rostra_after ?([^']*)' -a (\S+)")
FLAG = re.compile(r"(?m)^complete -c rostra -n '__rostra_(?:in|after) ?([^']*)' -o (\S+)( -[xr])?(?: -a '([^']*)')?")


def facts(program, directory):
    script = program.run(directory, "completion", "fish").stdout
    for group, word in COMMAND.findall(script):
        yield f"{group} {word}".strip(), "exists"
    flags = FLAG.findall(script)
    assert len(flags) == script.count("' -o ")
    for command, flag, takes_value, choices in flags:
        yield command, f"-{flag}", "takes a value" if takes_value else "is a switch"
        for choice in choices.split():
            yield command, f"-{flag}", "accepts", choice


def test_each_released_command_keeps_its_flags(released_program, program, tmp_path):
    released = set(facts(released_program, tmp_path))
    assert released >= {("agent", "exists"), ("kv get", "-recurse", "is a switch"), ("version", "-format", "accepts", "json")}
    assert_kept("command", released, set(facts(program, tmp_path)))
