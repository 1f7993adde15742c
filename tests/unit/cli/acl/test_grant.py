"""``rostra grant`` creates no token that nobody gets, and the commands say how to get one."""

import os
import re
import subprocess
from pathlib import Path

import pytest

from rostra.cli.acl.granted_file import Endpoint, script
from rostra.cli.acl.programs import PROGRAMS
from rostra.common.access.rules import read_rules

from ..conftest import FakeAgent, Rostra

LOCAL = "-addr=http://127.0.0.1:8500"


@pytest.fixture(autouse=True)
def _in_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(
    ("arguments", "words"),
    [((), "NAME"), (("../a",), "NAME"), (("a\nb",), "NAME"), (("a", "-admin", "-read-only"), "-admin"), (("a", "-file=."), "exists"),
     (("a", "-addr=http://10.0.0.1:8500"), "plain text"), (("a", "-addr=host:port"), "-addr")],
)  # fmt: skip
def test_bad_input_sends_nothing(rostra: Rostra, agent: FakeAgent, arguments: tuple[str, ...], words: str) -> None:
    done = rostra("grant", *arguments)
    assert (done.code, words in done.err, agent.requests) == (1, True, [])


def test_without_https_it_says_what_to_start(rostra: Rostra, agent: FakeAgent, tmp_path: Path) -> None:
    configuration = {"HTTPSAddrs": ["tcp://127.0.0.1:8501", "unix:///a"], "AdvertiseAddrLAN": "127.0.0.2"}
    agent.responses = {"GET /v1/agent/self": {"Config": {"Datacenter": "dc1"}, "DebugConfig": configuration}, "GET /v1/agent/members": []}
    assert "-https-bind 0.0.0.0 -https-port 8501" in rostra("grant", "alice").err
    assert ({each.method for each in agent.requests}, list(tmp_path.iterdir())) == ({"GET"}, [])


def test_the_token_is_deleted_if_its_file_cannot_be_written(rostra: Rostra, agent: FakeAgent) -> None:
    agent.responses = {"PUT /v1/acl/token": {"AccessorID": "a", "SecretID": "s"}, "DELETE /v1/acl/token/a": True}
    assert "Error writing" in rostra("grant", "alice", "-admin", LOCAL, "-file=no/such").err
    assert [each.method for each in agent.requests if each.method != "GET"] == ["PUT", "DELETE"]


def test_commands_without_a_token_say_what_to_do(rostra: Rostra, agent: FakeAgent) -> None:
    verdict = {"subject": "disk", "state": "unknown", "text": "Hidden.", "advice": ""}
    status = {"node": "n", "datacenter": "dc1", "state": "unknown", "verdicts": [verdict], "services": [], "hidden": ["agent"]}
    agent.responses = {"GET /v1/console/status": status, "GET /v1/agent/members": [], "PUT /v1/agent/leave": (403, "Permission denied")}
    for command, words in (("status", "rostra grant"), ("members", "rostra grant"), ("leave", "SIGTERM")):
        assert words in rostra(command).err
        assert words not in rostra(command, "-token=t").err


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("a -program=postgres", "patroni"),
        ("-program=vault", "NAME"),
        ("a.b -program=vault", "NAME"),
        ("a -program=patroni", "-for with the scope"),
        ("a -program=terraform -for=/", "needs -for"),
        ("a -program=rabbitmq -for=", "needs -for"),
        ('a -program=patroni -for=a"b', "-for: "),
        ("a -program=patroni -for=a/b", "-for: "),
        ("a -program=vault -for=b", "takes no -for"),
        ("a -program=vault -admin", "-admin"),
        ("a -program=vault -addr=https://127.0.0.1:1", "-addr"),
        ("a -program=service", "-for with the name of your own service"),
        ("a -program=service -for=b -nodes=", "needs -nodes"),
        ("a -program=vault -nodes=b", "takes no -nodes"),
        ("a -nodes=b", "-nodes needs -program"),
        ("a -for=b", "-for needs -program"),
        ("a -dry-run", "-dry-run needs -program"),
    ],
)
def test_bad_input_for_a_program_sends_nothing(rostra: Rostra, agent: FakeAgent, line: str, words: str) -> None:
    done = rostra("grant", *line.split())
    assert (done.code, words in done.err, agent.requests) == (1, True, [])


def test_a_dry_run_prints_valid_rules_for_each_listed_program(rostra: Rostra, agent: FakeAgent, tmp_path: Path) -> None:
    lines = rostra("grant", "-program", "list").out.splitlines()
    assert len(lines) == len(PROGRAMS)
    for line in lines:
        rules = rostra("grant", "a", "-dry-run", "-program", line.split()[0], *(["-for=b"] if "-for" in line else [])).out
        assert read_rules(rules)
        assert ("session_prefix" in rules) == ("other programs' locks" in rules)
    assert (agent.requests, list(tmp_path.iterdir())) == ([], [])


def test_the_guide_shows_the_settings_that_are_printed(rostra: Rostra, agent: FakeAgent) -> None:
    agent.responses = {
        "GET /v1/acl/policies": [],
        "PUT /v1/acl/policy": {"ID": "p"},
        "PUT /v1/acl/token": {"AccessorID": "a", "SecretID": "s"},
    }
    guide = (Path(__file__).parents[4] / "docs/guides/operate/programs.md").read_text()
    recipes = re.findall(r"admin.env\nrostra (grant .*)\n```\n\n```\w+\n([^`]+)```", guide)
    assert len(recipes) >= 7
    for command, settings in recipes:
        assert rostra(*command.split()).out.endswith(f"\n\n{settings}")


def test_the_spring_guide_and_example_have_the_settings_that_are_printed(rostra: Rostra, agent: FakeAgent) -> None:
    agent.responses = {
        "GET /v1/acl/policies": [],
        "PUT /v1/acl/policy": {"ID": "p"},
        "PUT /v1/acl/token": {"AccessorID": "a", "SecretID": "s"},
    }
    _, advice, settings = rostra("grant", "storefront", "-program=spring", "-for=storefront").out.split("\n\n")
    assert advice == "Add these lines to application.properties. Load storefront.env before each run."
    root = Path(__file__).parents[4]
    assert f"```properties\n{settings}```" in (root / "docs/guides/use/spring.md").read_text()
    example = {line for file in root.glob("examples/spring/*/src/main/resources/*.properties") for line in file.read_text().splitlines()}
    not_in_example = {line.partition("=")[0].rpartition(".")[2] for line in settings.splitlines() if line not in example}
    assert not_in_example == {"host", "port", "token"}


def in_shell(shell: str, command: str, home: Path, endpoint: Endpoint) -> tuple[str, str]:
    Path("a.env").write_text(script("a", endpoint, "secret", "undo"))
    variables = {"PATH": os.environ["PATH"], "HOME": str(home), "CONSUL_HTTP_ADDRS": "of,another,cluster"}
    done = subprocess.run([shell, "-euc", command], env=variables, capture_output=True, text=True, check=True)
    return done.stdout, done.stderr


@pytest.mark.parametrize("shell", ["bash", "sh"])
def test_the_file_works_in_concurrent_subshells(shell: str, tmp_path: Path) -> None:
    command = 'for each in 1 2 3 4; do ( . ./a.env; cat "$CONSUL_CACERT" ) & done; wait; '
    command += '( . ./a.env; echo "${CONSUL_HTTP_ADDRS-none}" ); echo end'
    assert in_shell(shell, command, tmp_path / "a home", Endpoint("https://a:1", "CA\n")) == ("CA\n" * 4 + "none\nend\n", "")


def test_an_application_without_a_writable_home_gets_no_missing_ca_file(tmp_path: Path) -> None:
    endpoint = Endpoint("http://127.0.0.1:8500", "CA\n", servers=("https://a:1", "https://[::2]:1"))
    printed = in_shell(
        "sh", '. ./a.env; echo "${CONSUL_CACERT-${CONSUL_HTTP_ADDRS_CACERT-none}} $CONSUL_HTTP_ADDRS"', tmp_path / "a.env", endpoint
    )
    assert printed == ("none http://127.0.0.1:8500,https://a:1,https://[::2]:1\n", "")


def test_an_application_with_a_local_agent_need_not_read_the_ca_file(tmp_path: Path) -> None:
    endpoint = Endpoint("http://127.0.0.1:8500", "CA\n", servers=("https://a:1",))
    printed = in_shell("sh", '. ./a.env; echo "${CONSUL_CACERT-none}"; cat "$CONSUL_HTTP_ADDRS_CACERT"', tmp_path, endpoint)
    assert printed == ("none\nCA\n", "")
