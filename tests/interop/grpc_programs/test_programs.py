"""The gRPC examples in Node.js and Python. tests/interop/sdks/grpc runs the same scenes with those in Go and Java."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.process.harness.defaults import SOON_S
from tests.process.harness.program import Program, this_rostra

from . import scenes
from .programs import EXAMPLES, node_program, pointed, running, write_contracts

pytestmark = [pytest.mark.process, pytest.mark.interop]


@pytest.fixture(scope="module")
def nodejs(tmp_path_factory: pytest.TempPathFactory) -> Program:
    return node_program(tmp_path_factory.mktemp("nodejs"))


def python(example: str) -> Program:
    return Program([sys.executable, str(EXAMPLES / example)], this_rostra().environment)


def test_a_program_registers_finds_and_watches_until_its_token_is_deleted(nodejs: Program, tmp_path: Path) -> None:
    scenes.registers_finds_and_watches_until_its_token_is_deleted(nodejs, tmp_path)


def test_the_examples_notice_a_frozen_agent_and_resume(nodejs: Program, tmp_path: Path) -> None:
    python_examples = [
        (python("watch_service.py"), ["web"], "127.0.0.10:80"),
        (python("watch_config.py"), ["color"], "green"),
        (python("watch_events.py"), [], "after:"),
        (python("watch_members.py"), [], "MEMBER_STATUS_ALIVE"),
        (python("elect_leader.py"), ["leader", "one"], "one (follows|leads)"),
    ]
    scenes.watches_resume_after_a_frozen_agent(tmp_path, [nodejs], python_examples)


def test_the_examples_resume_after_the_status_that_a_proxy_gives_a_broken_stream(nodejs: Program, tmp_path: Path) -> None:
    with scenes.broken_proxy() as address:
        for program, *arguments in ((python("watch_service.py"), "web", address), (pointed(nodejs, address), "watch", "web")):
            with running(program, tmp_path, *arguments) as watch:
                watch.wait_for_line("trying again", SOON_S)


@pytest.mark.interop("protoc")
def test_each_message_gets_a_class_of_its_own_in_java(tmp_path: Path) -> None:
    """protoc fails if two classes have one name."""
    subprocess.run(["protoc", f"-I{tmp_path}/proto", f"--java_out={tmp_path}", *write_contracts(tmp_path)], check=True)
    assert "class Registration " in (tmp_path / "rostra/v1/Registration.java").read_text()
