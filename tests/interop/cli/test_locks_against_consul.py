"""``lock`` of both command lines: the same words for the same events, and both in one lock."""

import json
import re
import secrets
import shlex
import signal
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from .conftest import OURS, Run, Start
from .http_requests import request

pytestmark = pytest.mark.interop("consul")

PROGRAMS = ("consul", "rostra")

SAME = [
    "lock -verbose l 'echo $CONSUL_LOCK_HELD; cat'",
    "lock -verbose -n=2 l 'echo in'",
    "lock l 'exit 3'",
    "lock -child-exit-code l 'exit 3'",
    "lock -child-exit-code l 'kill $$'",
    "lock -child-exit-code l true",
    "lock -verbose -shell=false l sh -c 'exit 4'",
    "lock -verbose /l//m/ 'echo in'",
    "lock -verbose '' 'echo in'",
    "lock -verbose -n 2 '' 'echo in'",
    "lock l echo two 'words; exit 3'",
    "lock -try=30s l 'echo in'",
    "lock -stale l 'echo in'",
    "lock",
    "lock l",
    "lock -n 0 l true",
    "lock -timeout=-1s l true",
    "lock -monitor-retry=-1 l true",
    "lock -verbose taken true",
    "lock -verbose -n=2 taken true",
    "lock -n=2 three true",
    "lock -timeout=100ms held true",
    "lock -verbose -datacenter=dc9 l true",
]


@pytest.fixture
def server(key_server: str) -> str:
    """The agent, with keys that are in the way of some locks."""
    for session in json.loads(request(key_server, "GET", "/v1/session/list")):
        request(key_server, "PUT", f"/v1/session/destroy/{session['ID']}")
    request(key_server, "DELETE", "/v1/kv/?recurse")
    request(key_server, "PUT", "/v1/kv/taken/.lock", b"by somebody else")
    request(key_server, "PUT", "/v1/kv/three/.lock?flags=16210313421097356768", b'{"Limit":3,"Holders":{}}')
    session = json.loads(request(key_server, "PUT", "/v1/session/create", b'{"LockDelay": "0s"}'))["ID"]
    request(key_server, "PUT", f"/v1/kv/held/.lock?flags=3304740253564472344&acquire={session}", b"")
    return key_server


@pytest.mark.parametrize("words", SAME)
def test_the_output_and_the_exit_code_are_consuls(server: str, consul: Run, rostra: Run, words: str) -> None:
    theirs, ours = consul(server, *shlex.split(words)), rostra(server, *shlex.split(words))
    assert (ours.stdout, ours.stderr, ours.returncode) == (theirs.stdout, theirs.stderr, theirs.returncode)


def wait_for(process: subprocess.Popen[str], line: str) -> None:
    assert process.stdout is not None
    for found in process.stdout:
        if found == f"{line}\n":
            return
    raise AssertionError(f"{line!r} did not come: {process.communicate()}")


def delete_key(address: str, prefix: str) -> None:
    request(address, "DELETE", f"/v1/kv/{prefix}/.lock")


def destroy_session(address: str, prefix: str) -> None:
    """The only one that has the prefix in its name."""
    (session,) = [session for session in json.loads(request(address, "GET", "/v1/session/list")) if prefix in session["Name"]]
    request(address, "PUT", f"/v1/session/destroy/{session['ID']}")


PATIENT = 'trap "echo ended; exit 3" TERM; echo ready; while :; do :; done'
STUBBORN = "trap '' TERM; echo ready; while :; do sleep 0.05; done"


@pytest.mark.parametrize("event", [delete_key, destroy_session, None])
@pytest.mark.parametrize("limit", [1, 2])
def test_the_program_is_ended_in_the_same_way(
    server: str, start: Start, event: Callable[[str, str], None] | None, limit: int, tmp_path: Path
) -> None:
    """After the loss of the lock, and after SIGTERM."""

    def end(program: str, prefix: str) -> tuple[str, str, int]:
        process = start(program, server, "lock", "-verbose", "-child-exit-code", f"-n={limit}", prefix, PATIENT)
        wait_for(process, "ready")
        if event is None:
            process.send_signal(signal.SIGTERM)
        else:
            event(server, prefix)
        out, err = process.communicate(timeout=20)
        assert "ended" in out
        out = out.replace("ended\n", "")  # the program writes between the lines of `lock`, and may get the signal twice
        assert json.loads(request(server, "GET", f"/v1/kv/{prefix}?recurse")) == []
        return re.sub("pid [0-9]+", "pid N", out), err, process.returncode

    # Each time another prefix, because a lock that was lost is delayed.
    theirs = end("consul", f"{tmp_path.name}/consul")
    while theirs[1].endswith("process\n"):  # it signals the program once more, which may have ended by then
        theirs = end("consul", f"{tmp_path.name}/{secrets.token_hex(4)}")
    assert theirs[2] == 0  # also for half a job
    assert end("rostra", f"{tmp_path.name}/rostra") == (*theirs[:2], 0 if event is None else 2)


def test_the_program_inherits_open_files(server: str, consul_path: str, tmp_path: Path) -> None:
    (tmp_path / "input").write_text("inherited")
    for program in ([consul_path], OURS):
        command = shlex.join([*program, "lock", f"-http-addr={server}", "l", "cat <&7"])
        done = subprocess.run(f"{command} 7<input", shell=True, cwd=tmp_path, capture_output=True, text=True, timeout=60, check=True)
        assert done.stdout == "inherited"


def test_ctrl_c_lets_the_program_clean_up(server: str, start: Start) -> None:
    """Consul's passes SIGINT on before SIGTERM, so that a program is interrupted in what it does at the first."""
    process = start("rostra", server, "lock", "l", PATIENT)
    wait_for(process, "ready")
    process.send_signal(signal.SIGINT)
    assert process.communicate(timeout=20) == ("ended\n", "Error running handler: exit status 3\n")
    assert process.returncode == 0


def test_a_program_that_does_not_end_is_killed(server: str, start: Start) -> None:
    both = [start(program, server, "lock", "-verbose", program, STUBBORN) for program in PROGRAMS]
    for process in both:
        wait_for(process, "ready")
        process.send_signal(signal.SIGTERM)
    found = [(*process.communicate(timeout=20), process.returncode) for process in both]
    said = [(re.sub("pid [0-9]+", "pid N", out).split(), code) for out, _, code in found]
    assert said[0] == said[1]
    assert found[1][1:] == ("Error running handler: signal: killed\n", 0)  # Consul's says the same, unless it ends before


@pytest.mark.parametrize("limit", [1, 2])
def test_both_programs_take_turns_in_one_lock(server: str, start: Start, tmp_path: Path, limit: int) -> None:
    """Each holder notes when it comes and goes: never are there more than the limit."""
    log = tmp_path / "log"
    until_full = f"for i in $(seq 300); do [ $(grep -c in {log}) -ge {limit} ] && break; sleep 0.1; done"  # the next may start late
    script = f"echo in >> {log}; {until_full}; sleep 0.1; echo out >> {log}"
    processes = [start(program, server, "lock", f"-n={limit}", "l", script) for program in PROGRAMS * 4]
    for process in processes:
        _, err = process.communicate(timeout=60)
        assert (err, process.returncode) == ("", 0)
    inside, most = 0, 0
    for line in log.read_text().split():
        inside += 1 if line == "in" else -1
        most = max(most, inside)
    assert (inside, most) == (0, limit)
    assert json.loads(request(server, "GET", "/v1/kv/l?recurse")) == []


def test_a_waiting_command_ends_at_once_and_leaves_nothing(server: str, start: Start) -> None:
    """Consul's ends with its next read, up to 15 s later."""
    holders = [json.loads(request(server, "PUT", "/v1/session/create", b'{"LockDelay": "0s"}'))["ID"] for _ in range(2)]
    for holder in holders:
        request(server, "PUT", f"/v1/kv/full/{holder}?flags=16210313421097356768&acquire={holder}", b"")
    semaphore = {"Limit": 2, "Holders": dict.fromkeys(holders, True)}
    request(server, "PUT", "/v1/kv/full/.lock?flags=16210313421097356768", json.dumps(semaphore).encode())
    sessions = request(server, "GET", "/v1/session/list")
    keys = request(server, "GET", "/v1/kv/?keys")
    for words in (("held",), ("-n=2", "full")):
        process = start("rostra", server, "lock", "-verbose", *words, "true")
        wait_for(process, "Attempting lock acquisition")
        process.send_signal(signal.SIGTERM)
        _, err = process.communicate(timeout=5)
        assert process.returncode == 1
        assert err.startswith("Shutdown triggered")
    assert request(server, "GET", "/v1/session/list") == sessions
    assert request(server, "GET", "/v1/kv/?keys") == keys


def test_the_whole_group_of_processes_is_ended(server: str, start: Start, tmp_path: Path) -> None:
    """Consul's leaves the processes that the shell has started."""
    process = start("rostra", server, "lock", "l", f"sleep 1000 & echo $! > {tmp_path / 'pid'}; echo ready; wait; true")
    wait_for(process, "ready")
    is_ignored = signal.getsignal(signal.SIGHUP) is signal.SIG_IGN  # as under nohup, which the command respects
    process.send_signal(signal.SIGTERM if is_ignored else signal.SIGHUP)
    assert process.wait(timeout=10) == 0
    number = (tmp_path / "pid").read_text().strip()
    state = Path(f"/proc/{number}/stat")
    assert not state.exists() or state.read_text().rpartition(")")[2].split()[0] == "Z"
