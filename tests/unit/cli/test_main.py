"""The table of commands, and what happens around every one of them."""

import os
import re
import subprocess
import sys
import types
from collections.abc import Sequence
from pathlib import Path

import pytest

from rostra.cli import exits
from rostra.cli.main import COMMANDS, EVERYDAY, MISSING, SERVERS
from rostra.cli.suggestions import ALIASES, SYNONYMS, suggest

from .conftest import FakeAgent, Rostra

SLOW = {
    "grpc",
    "msgspec",
    "re2",
    "uvloop",
    "uvicorn",
    "starlette",
    "asyncio",
    "rich",
    "hcl2",
    "http.client",
    "email",
    "ssl",
    "dataclasses",
    "inspect",
}


@pytest.fixture
def started(monkeypatch: pytest.MonkeyPatch) -> list[tuple[Sequence[str], str | None]]:
    """What ``rostra.agent.main`` was called with; nothing is started."""
    calls: list[tuple[Sequence[str], str | None]] = []
    module = types.ModuleType("rostra.agent.main")

    def fake_main(argv: Sequence[str], role: str | None) -> int:
        calls.append((argv, role))
        return 7

    setattr(module, "main", fake_main)
    monkeypatch.setitem(sys.modules, "rostra.agent.main", module)
    return calls


def test_without_a_command_an_overview_that_fits_a_screen_goes_to_standard_error(rostra: Rostra) -> None:
    outcome = rostra()
    assert (outcome.code, outcome.out, "rostra help -all" in outcome.err) == (exits.NO_COMMAND, "", True)
    assert len(outcome.err.splitlines()) <= 40
    assert max(map(len, outcome.err.splitlines())) <= 80


def test_the_overview_names_only_commands_and_groups_that_exist() -> None:
    named = [name for lines in EVERYDAY.values() for line in lines for name in line.split(", ")]
    assert [name for name in named if not any(f"{command} ".startswith(f"{name} ") for command in (*COMMANDS, *SERVERS))] == []


def test_help_all_lists_every_command_and_the_exit_codes(rostra: Rostra) -> None:
    outcome = rostra("help", "-all")
    assert (outcome.code, outcome) == (exits.OK, rostra("help", "--all"))
    assert all(f"  {command} " in outcome.out for command in (*COMMANDS, *SERVERS))
    assert all(f"  {code:<4} {meaning}\n" in outcome.out for code, meaning in exits.EXIT_CODES.items())


RETURNING_2 = {
    # Each module of rostra.cli that uses exit code 2, and the command that returns it.
    "commands/acl_explain.py": "acl explain",
    "commands/explain.py": "explain",
    "commands/lock.py": "lock -child-exit-code",
    "commands/members.py": "members",
    "commands/move_check.py": "move check",
    "commands/move_diff.py": "move diff",
    "commands/query.py": "query execute",
    "commands/status.py": "status",
    "explain/dns_names.py": "explain",
    "operations/restart_wait.py": "operator autopilot state -wait",
}


def test_help_explains_exit_code_2_for_every_command_that_can_return_it(rostra):
    names = "|".join(name for name, code in vars(exits).items() if code == 2)
    uses = re.compile(rf"\bexits\.(?:{names})\b|\bexits import .*\b(?:{names})\b|\breturn 2$|\bexit\(2\)", re.MULTILINE)
    package = Path(exits.__file__).parent
    assert {path.relative_to(package).as_posix() for path in package.rglob("*.py") if uses.search(path.read_text())} == set(RETURNING_2)

    table = rostra("help", "-all").out.partition("Exit code 2, by command:\n\n")[2]
    explained = re.findall(r"(?m)^  (\S.*?)  +\S", table)
    assert explained == sorted(set(RETURNING_2.values()))
    assert {command.partition(" -")[0] for command in explained} <= set(COMMANDS)


@pytest.mark.parametrize("word", ["-h", "-help", "--help"])
def test_help_is_the_same_overview_on_standard_output(rostra: Rostra, word: str) -> None:
    outcome = rostra(word)
    assert (outcome.code, outcome.out, outcome.err) == (exits.OK, rostra().err, "")


@pytest.mark.ci
@pytest.mark.parametrize("command", [command for command in COMMANDS if command != "help"])
@pytest.mark.parametrize("word", ["-h", "-help", "--help"])
def test_every_command_that_runs_to_its_end_explains_itself(rostra: Rostra, agent: FakeAgent, command: str, word: str) -> None:
    outcome = rostra(*command.split(), word)
    assert outcome.code == exits.OK
    assert outcome.out.startswith(f"Usage: rostra {command} [options]")
    assert rostra("help", *command.split()) == outcome
    assert not agent.requests


def test_help_alone_is_the_overview_and_help_of_nothing_known_is_an_error(rostra: Rostra) -> None:
    assert rostra("help") == rostra("help", "help") == rostra("-h")
    assert rostra("help", "operator").out.startswith("Usage: rostra operator <subcommand>")
    assert rostra("help", "membrs").code == exits.NO_COMMAND


@pytest.mark.parametrize(
    ("words", "code", "message"),
    [
        (["membrs"], exits.NO_COMMAND, 'rostra: there is no command "membrs" (did you mean "members"?); rostra help -all lists them\n'),
        (["-zzz"], exits.NO_COMMAND, 'rostra: there is no command "-zzz"; rostra help -all lists them\n'),
        (["catalog", "nods"], exits.FAILED, '"catalog nods" (did you mean "catalog nodes"?); rostra catalog -h lists them\n'),
        (["operator", "raft"], exits.FAILED, "Usage: rostra operator raft <subcommand> [options]\n\n  operator raft list-peers    "),
        (["services"], exits.FAILED, "  services register      "),
    ],
)
def test_an_unknown_command_names_the_nearest_and_a_group_lists_its_commands(
    rostra: Rostra, words: list[str], code: int, message: str
) -> None:
    outcome = rostra(*words)
    assert (outcome.code, outcome.out) == (code, "")
    assert message in outcome.err


@pytest.mark.parametrize("name", [name for name in SERVERS if name != "up"])
def test_the_agent_and_the_roles_get_their_arguments_and_give_the_exit_code(
    rostra: Rostra, started: list[tuple[Sequence[str], str | None]], name: str
) -> None:
    assert rostra(name, "-dev", "-node", "a").code == 7
    assert started == [(["-dev", "-node", "a"], None if name == "agent" else name)]


def test_catalog_is_the_role_with_flags_or_variables_a_client_with_a_word_and_alone_it_lists_both(
    rostra: Rostra, agent: FakeAgent, started: list[tuple[Sequence[str], str | None]], monkeypatch: pytest.MonkeyPatch
) -> None:
    agent.responses["GET /v1/catalog/datacenters"] = ["dc1"]
    assert rostra("catalog", "datacenters").out == "dc1\n"
    assert started == []
    listed = rostra("catalog")
    assert (listed.code, listed.out, started) == (exits.FAILED, "", [])
    assert "  catalog nodes          List the nodes" in listed.err
    assert "rostra catalog -data-dir data" in listed.err
    monkeypatch.setenv("ROSTRA_DATA_DIR", "data")
    rostra("catalog")
    help_text = rostra("catalog", "-h")
    assert started == [([], "catalog"), (["-h"], "catalog")]
    assert "  catalog nodes          List the nodes of a datacenter\n" in help_text.out


def test_what_goes_wrong_is_one_line_and_exit_code_1(rostra: Rostra) -> None:
    outcome = rostra("members", "-http-addr=127.0.0.1:1")
    assert (outcome.code, outcome.out) == (exits.FAILED, "")
    assert outcome.err.startswith("Error retrieving members: http://127.0.0.1:1: connection refused; is the agent running there?")
    assert outcome.err.count("\n") == 1


@pytest.mark.parametrize(
    ("words", "code", "feature"),
    [
        (["exec", "uptime"], exits.NO_COMMAND, "exec: rostra does not have remote execution; see docs/reference/differences.md"),
        (["services", "export"], exits.FAILED, "services export: rostra does not have cluster peering; see docs/reference/differences.md"),
    ],
)
def test_a_command_of_consuls_that_is_missing_is_named_as_missing(rostra: Rostra, words: list[str], code: int, feature: str) -> None:
    outcome = rostra(*words)
    assert (outcome.code, outcome.out, outcome.err) == (code, "", f"rostra {feature}\n")


def test_no_command_is_both_there_and_missing() -> None:
    assert not {word for command in (*COMMANDS, *SERVERS) for word in (command, command.split()[0])} & set(MISSING)


def test_ctrl_c_ends_a_command_quietly(rostra: Rostra, monkeypatch: pytest.MonkeyPatch) -> None:
    def interrupted(arguments: Sequence[str]) -> int:
        raise KeyboardInterrupt

    monkeypatch.setattr("rostra.cli.commands.keygen.run", interrupted)
    assert rostra("keygen").code == exits.INTERRUPTED


def run_apart(code: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([sys.executable, "-c", code, *arguments], text=True, capture_output=True, check=False, timeout=120)


@pytest.mark.ci
def test_a_client_command_imports_neither_a_server_library_nor_anything_slow(agent: FakeAgent) -> None:
    agent.responses["GET /v1/agent/members"] = [{"Name": "a", "Addr": "::1", "Port": 1, "Status": 1, "Tags": {"role": "node"}}]
    code = "import sys; from rostra.cli.main import main; code = main(); print(*sys.modules, file=sys.stderr); sys.exit(code)"
    done = run_apart(code, "members", "-http-addr", agent.address)
    assert done.returncode == exits.OK
    assert "[::1]:1" in done.stdout
    assert SLOW & set(done.stderr.split()) == set()


SHARED = """
rostra rostra.version rostra.errors rostra.hidden rostra.common rostra.common.text rostra.common.terminal rostra.common.text.text_files
rostra.cli rostra.cli.entry rostra.cli.main rostra.cli.exits rostra.cli.failover rostra.cli.flags rostra.cli.output rostra.cli.commands
rostra.cli.http_api rostra.cli.http_wire rostra.client rostra.client.errors rostra.client.settings
rostra.connecting rostra.connecting.blocking rostra.connecting.keepalive rostra.connecting.rules
"""
STANDARD = "_locale, binascii, collections.abc, contextlib, errno, gc, importlib, json, os, re, selectors, socket"


@pytest.mark.ci
@pytest.mark.parametrize(
    ("command", "own"),
    [("members", "rostra.cli.commands.members"), ("kv get a", "rostra.cli.commands.kv_get rostra.cli.kv rostra.cli.kv.key_store")],
)
def test_an_installed_command_imports_only_its_own_module_and_the_http_client(
    agent: FakeAgent, tmp_path: Path, command: str, own: str
) -> None:
    (tmp_path / "rostra").mkdir()
    for root in ("services", "gateway", "proto"):  # as in the wheel
        for path in (Path(__file__).parents[3] / root / "rostra").glob("[!_]*"):
            (tmp_path / "rostra" / path.name).symlink_to(path)
    (tmp_path / "rostra/__init__.py").symlink_to(sys.modules["rostra"].__file__)
    agent.responses["GET /v1/agent/members"] = [{"Name": "a", "Addr": "::1", "Port": 1, "Status": 1, "Tags": {"role": "node"}}]
    agent.responses["GET /v1/kv/a"] = [{"Key": "a", "Value": "Yg==", "Flags": 0, "LockIndex": 0, "CreateIndex": 1, "ModifyIndex": 1}]
    code = f"""
import sys, {STANDARD}
before = set(sys.modules)
from rostra.cli.entry import main
assert main() == 0
print(*set(sys.modules) - before, file=sys.stderr)
"""
    words = [sys.executable, "-S", "-c", code, *command.split()]
    done = subprocess.run(words, cwd=tmp_path, env={"CONSUL_HTTP_ADDR": agent.address}, text=True, capture_output=True, check=True)
    assert set(done.stderr.split()) == set(f"{SHARED} {own}".split())


@pytest.mark.ci
@pytest.mark.parametrize("module", ["acl_token", "acl_policy", "acl_role", "acl_binding_rule", "acl_auth_method", "catalog", "kv_put"])
def test_a_short_command_imports_no_slow_part_of_the_standard_library(module: str) -> None:
    done = run_apart(f"import sys; before = set(sys.modules); import rostra.cli.commands.{module}; print(*set(sys.modules) - before)")
    assert (done.returncode, {"typing", "annotationlib", "pathlib", "threading"} & set(done.stdout.split())) == (0, set())


def test_a_reader_that_goes_away_is_no_traceback() -> None:
    code = "import os; from rostra.cli.main import main; r, w = os.pipe(); os.close(r); os.dup2(w, 1); raise SystemExit(main(['-h']))"
    done = run_apart(code)
    assert (done.returncode, done.stderr) == (exits.BROKEN_PIPE, "")


@pytest.mark.ci
@pytest.mark.parametrize(
    ("shell", "code", "error"),
    [
        ('"$@" -h >/dev/full', exits.FAILED, "rostra: cannot write: No space left on device\n"),
        ('PYTHONUNBUFFERED= "$@" -h >/dev/full', exits.FAILED, "rostra: cannot write: No space left on device\n"),
        ('PYTHONUNBUFFERED= "$@" -h >/dev/full 2>&1', exits.FAILED, ""),
        ('"$@" -h >&-', exits.OK, ""),
        ('"$@" -h <&- >&- 2>&-', exits.OK, ""),
        ('"$@" nothing 2>&-', exits.NO_COMMAND, ""),
        ('PYTHONIOENCODING=ascii "$@" agent -h >/dev/null', exits.OK, ""),
        ('"$@" force-leave -http-addr 127.0.0.1:1 "$(printf "\\377")"', exits.FAILED, "rostra: not UTF-8: '\\udcff'\n"),
    ],
)
def test_streams_that_are_closed_full_or_for_ascii_cause_no_traceback(shell: str, code: int, error: str) -> None:
    run = ["bash", "-c", shell, "bash", sys.executable, "-m", "rostra.cli"]
    done = subprocess.run(run, text=True, capture_output=True, check=False, timeout=120)
    assert (done.returncode, done.stderr) == (code, error)


@pytest.mark.ci
def test_what_a_terminal_cannot_show_is_written_as_an_escape(agent: FakeAgent) -> None:
    agent.responses["GET /v1/catalog/datacenters"] = ["münchen"]
    run = [sys.executable, "-m", "rostra.cli", "catalog", "datacenters", "-http-addr", agent.address]
    done = subprocess.run(run, env={**os.environ, "PYTHONIOENCODING": "ascii"}, capture_output=True, check=False, timeout=120)
    assert (done.returncode, done.stdout) == (exits.OK, b"m\\xfcnchen\n")


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        *[("kv list", "kv get -keys"), ("kv ls", "kv get -keys"), ("kv set", "kv put"), ("kv gte", "kv get"), ("kv rm", "kv delete")],
        *[("services list", "catalog services"), ("session list", "sessions"), ("health", "status"), ("acl token get", "acl token read")],
        *[("acl tokens list", "acl token"), ("snapshot list", ""), ("operator raft peers", "operator raft list-peers"), ("zz", "")],
    ],
)
def test_a_suggestion_goes_by_meaning(typed: str, meant: str) -> None:
    assert suggest(typed.split(), COMMANDS) == meant


def test_no_verb_that_reads_leads_to_a_command_that_writes_and_every_suggestion_exists() -> None:
    groups = {tuple(command.split()[:-1]) for command in COMMANDS if " " in command}
    found = {suggest([*group, verb], COMMANDS) for group in groups for verb in (*SYNONYMS[0], *SYNONYMS[1])}
    last_words = {command.split()[-1] for command in found if command}
    assert last_words <= {*SYNONYMS[0], *SYNONYMS[1], "-keys", "services", "explain"}
    for meant in ALIASES.values():
        assert any(f"{command} ".startswith(f"{meant.removesuffix(' -keys')} ") for command in (*COMMANDS, "agent"))
