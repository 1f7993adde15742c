"""Runs the examples that the help texts print."""

import contextlib
import io
import re

import pytest

from rostra.cli.main import COMMANDS, dispatch
from rostra.config.help import help_text

from ..harness.deployment import FIVE
from ..pages.launch import ROOT, play
from ..pages.page import steps

pytestmark = [pytest.mark.process, pytest.mark.ci]

PASSES_STATUS = "<!-- try until: is well -->\n```sh\nrostra status && rostra lock job true && rostra services register -name web\n```\n"
RUN_BY_OTHER_TESTS = {"rostra login -method company -type oidc -token-sink-file token"}
"""tests/interop/oidc runs this one with a real provider."""


def examples_in(text):
    return re.findall(r"(?m)^ +(rostra (?:.*\\\n)*.*)", text.partition("\n\n\n")[0])


def on_one_host():
    lines = "\n".join(examples_in(help_text(role))[-2] for role in FIVE)
    return f"<!-- run each -->\n```sh\n{lines}\n```\n{PASSES_STATUS}"


def with_local():
    return on_one_host().replace(" -full-gateway", "").replace("```sh\n", f"```sh\n{examples_in(help_text('local'))[0]}\n", 1)


def for_development():
    """Each command runs in another directory."""
    lines = "\n".join(f"mkdir {role}; cd {role}; {examples_in(help_text(role))[0]}" for role in FIVE)
    return f"<!-- run each -->\n```sh\n{lines}\n```\n{PASSES_STATUS}"


def on_separate_hosts():
    page = "".join(f"<!-- run on {role} -->\n```sh\nmkdir {role}; cd {role}; {examples_in(help_text(role))[-1]}\n```\n" for role in FIVE)
    page += PASSES_STATUS.replace("until", "until on gateway")
    page += "<!-- try until on gateway: GOSSIP -->\n```sh\ndig @DNS -p 8600 gossip.node.consul +short\n```\n"
    for number, role in enumerate(FIVE, 1):
        page = page.replace(role.upper(), f"10.0.0.{number}")
    return page


@pytest.mark.interop("unshare", "nsenter", "ip", "hostname", "dig")
@pytest.mark.parametrize("layout", [for_development, on_one_host, with_local, on_separate_hosts])
def test_the_examples_of_the_roles_form_a_healthy_server(layout, tmp_path):
    (tmp_path / "help.md").write_text(layout())
    play(tmp_path / "help.md", tmp_path)


def test_each_example_of_a_command_is_in_a_page_that_a_test_runs():
    with contextlib.redirect_stdout(io.StringIO()) as output:
        for command in (*COMMANDS, "up"):
            dispatch([*command.split(), "-h"])
    examples = set(re.findall(r"(?m)^ {6}((?:\(.*)?rostra .*)", output.getvalue())) - RUN_BY_OTHER_TESTS
    pages = ("docs/tutorial.md", "tests/process/pages/scenes/help.md")
    played = (
        "".join(step.text for page in pages for step in steps(ROOT / page)).replace("$INDEX", "844").replace('"$INVITATION"', "INVITATION")
    )
    assert len(examples) > 30
    assert [each for each in examples if not re.search(f"(?m){re.escape(each)}($| [|>])", played)] == []
