"""The settings of the release, from the generated reference. A static test checks that the reference matches the code."""

import re
import subprocess

import pytest

from ..deploy.previous import ROOT
from .facts import assert_kept

pytestmark = pytest.mark.ci

PAGE = "docs/reference/configuration.md"
TYPES = {"boolean": r"true|false", "number": r"-?[\d.]+", "duration": r"([\d.]+(ms|s|m|h))+"}
"""The reference has no types, so they are inferred from the defaults."""


def rows(page):
    """Yields the section and the cells of each table row."""
    for section in page.split("\n## "):
        title = section.partition("\n")[0]
        for line in re.findall(r"(?m)^\|(.*`.*)\|$", section):
            yield title, re.split(r"(?<!\\)\|", line)


def names_in(cell):
    return re.findall(r"`([^`]+)`", cell)


def setting_facts(names, default, description):
    """``names`` has the key, the flags and the variable of one setting."""
    for name in names:
        yield name, "is accepted"
        yield name, "works"
        yield name, "sets", names[0]
    for kind, pattern in TYPES.items():
        if re.match(f" `({pattern})[`,]", default):
            yield names[0], "is a", kind
    for choices in re.findall(r"One of (.*?`)\.", description):
        for choice in names_in(choices):
            yield names[0], "accepts", choice
    if "**R**" in description:
        yield names[0], "is reloadable"


def facts(page):
    for section, cells in rows(page):
        if section == "Accepted, without effect":
            yield from ((name, "is accepted") for name in names_in(cells[1]))
        elif section == "Deprecated keys":
            key = names_in(cells[0])[0]
            yield from setting_facts([key, "ROSTRA_" + key.upper().replace(".", "_")], default="", description="")
        elif section != "Refused at start":
            *names, default, description = cells
            yield from setting_facts(names_in("".join(names)), default, description)


def test_each_released_setting_keeps_its_names_and_type(released_commit):
    page = subprocess.check_output(["git", "-C", ROOT, "show", f"{released_commit}:{PAGE}"], text=True)
    released = set(facts(page))
    assert released >= {("ROSTRA_NODE_NAME", "sets", "node_name"), ("server", "is a", "boolean"), ("service.port", "is a", "number")}
    assert_kept(released, set(facts((ROOT / PAGE).read_text())))
