"""The settings and environment variables of the release. A static test checks that the generated reference matches the code."""

import re

import pytest

from ..deploy.previous import ROOT
from .facts import assert_kept
from .release import MANUAL, found_in, names_in, rows

pytestmark = pytest.mark.ci

PAGE = "docs/reference/configuration.md"
TYPES = {"boolean": r"true|false", "number": r"-?[\d.]+", "duration": r"([\d.]+(ms|s|m|h))+"}
"""The reference has no types, so they are inferred from the defaults."""
CAPITALS = r"[A-Z][A-Z\d]*(?:_[A-Z\d]+)+"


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
    sections = {text.partition("\n")[0]: text for text in page.split("\n## ")}
    for section, cells in ((title, cells) for title, text in sections.items() for cells in rows(text)):
        if section == "Accepted, without effect":
            yield from ((name, "is accepted") for name in names_in(cells[1]))
        elif section == "Deprecated keys":
            key = names_in(cells[0])[0]
            yield from setting_facts([key, "ROSTRA_" + key.upper().replace(".", "_")], default="", description="")
        elif section != "Refused at start":
            *names, default, description = cells
            yield from setting_facts(names_in("".join(names)), default, description)


def constants(tree):
    return found_in(tree, f'"({CAPITALS})"', "services/**/*.py", "gateway/**/*.py")


def test_each_released_setting_keeps_its_names_and_type(release):
    released = set(facts((release / PAGE).read_text()))
    assert released >= {("ROSTRA_NODE_NAME", "sets", "node_name"), ("server", "is a", "boolean"), ("service.port", "is a", "number")}
    assert_kept("setting", released, set(facts((ROOT / PAGE).read_text())))


def test_each_other_documented_variable_is_still_in_the_source(release):
    """These have no table in the code. The reasons of gRPC errors are spelt in the same way, and so are checked too."""
    released = found_in(release, f"[`$]({CAPITALS})", *MANUAL) & constants(release)
    assert released >= {"CONSUL_HTTP_ADDR", "DOCKER_HOST"}
    assert_kept("variable", {(name, "exists") for name in released}, {(name, "exists") for name in constants(ROOT)})
