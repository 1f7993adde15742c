"""Scripts, services of the operating system, and scripts in containers."""

import asyncio
import contextlib
import ctypes
import errno
import gc
import json
import os
import ssl
import struct
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import psutil
import pytest
import uvloop

from rostra.common.model.catalog import CheckDefinition, HealthStatus
from rostra.common.net.http_exchange import Tail
from rostra.common.programs import command
from rostra.local.checks.dialing import Dialer
from rostra.local.checks.docker import DockerCheck
from rostra.local.checks.os_service import OsServiceCheck
from rostra.local.checks.outcome import Outcome
from rostra.local.checks.script import ScriptCheck
from tests.support.system import has_ended
from tests.support.virtual_time import skip
from tests.support.waiting import eventually, until

from .servers import serving

PR_SET_CHILD_SUBREAPER = 36
PASSING, WARNING, CRITICAL = HealthStatus.PASSING, HealthStatus.WARNING, HealthStatus.CRITICAL


async def script(*args: str, limit: int = 4096, timeout_s: float = 60.0) -> Outcome:
    return await ScriptCheck(CheckDefinition(args=args, timeout_s=timeout_s), limit).run()


async def sh(text: str, **options: Any) -> Outcome:
    return await script("sh", "-c", text, **options)


@pytest.mark.parametrize(("code", "status"), [(0, PASSING), (1, WARNING), (2, CRITICAL), (255, CRITICAL)])
async def test_the_exit_code_decides(code: int, status: HealthStatus) -> None:
    assert await sh(f"echo out; echo err >&2; exit {code}") == Outcome(status, "out\nerr\n")


async def test_a_script_that_is_killed_is_critical() -> None:
    assert await sh("kill -9 $$") == Outcome(CRITICAL, "")


async def test_a_script_that_is_not_there_is_critical(tmp_path: Path) -> None:
    assert await script("/no/such") == Outcome(CRITICAL, "fork/exec /no/such: no such file or directory")
    assert await script("no-such-program") == Outcome(CRITICAL, 'exec: "no-such-program": executable file not found in $PATH')
    (tmp_path / "plain").write_text("no program")
    assert (await script(str(tmp_path / "plain"))).output.endswith("permission denied")


async def test_arguments_are_not_read_by_a_shell() -> None:
    assert await script("echo", "$HOME; ls *") == Outcome(PASSING, "$HOME; ls *\n")


async def test_the_end_of_a_long_output_is_kept() -> None:
    outcome = await sh("seq 1 3000", limit=50)
    assert outcome.output == "Captured 50 of 13893 bytes\n...\n" + "".join(f"{number}\n" for number in range(2991, 3001))


async def test_a_script_that_says_more_than_a_pipe_holds_is_not_held_up() -> None:
    outcome = await sh("head -c 3000000 /dev/zero | tr '\\0' x; exit 1", limit=10)
    assert outcome == Outcome(WARNING, "Captured 10 of 3000000 bytes\n...\nxxxxxxxxxx")


@pytest.mark.ci
async def test_a_script_whose_time_is_over_is_killed_with_all_that_it_started(tmp_path: Path) -> None:
    limits = iter([("500ms", 0.5), ("5s", 5.0), ("50s", 50.0)])
    while not (tmp_path / "child").exists():  # on a busy machine the shell may not have come so far by then
        said, timeout_s = next(limits)
        outcome = await sh(f"echo before; sleep 1000 & echo $! > {tmp_path}/child; wait", timeout_s=timeout_s)
    assert outcome == Outcome(CRITICAL, f"Timed out ({said}) running check\n\nbefore\n")
    child = int((tmp_path / "child").read_text())
    eventually(lambda: has_ended(child), 10.0, "what it started is gone, too")


@pytest.mark.ci
@pytest.mark.parametrize("output", ["", ">&- 2>&-"])
async def test_what_a_script_leaves_running_is_ended_and_does_not_change_its_result(tmp_path: Path, output: str) -> None:
    outcome = await sh(f"sleep 1000 {output} & echo $! > {tmp_path}/child; echo done")
    child = int((tmp_path / "child").read_text())
    assert outcome == Outcome(PASSING, "done\n")
    eventually(lambda: has_ended(child), 10.0, "what it started is gone, too")


async def test_the_last_lines_of_a_process_that_ends_a_little_later_are_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(command, "LAST_OUTPUT_S", 60.0)
    assert await sh("(sleep 0.1; echo last) & echo first") == Outcome(PASSING, "first\nlast\n")


async def test_an_agent_that_is_the_first_process_of_a_container_keeps_no_zombies_of_scripts(tmp_path: Path) -> None:
    """It becomes the parent of what they leave, as a subreaper does."""
    prctl = ctypes.CDLL(None).prctl
    assert prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0
    try:
        await sh(f"sleep 1000 >&- 2>&- & echo $! > {tmp_path}/child")
        child = int((tmp_path / "child").read_text())
        await until(lambda: not psutil.pid_exists(child))  # the agent takes them away beside its other work
    finally:
        prctl(PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)


@pytest.mark.ci
@pytest.mark.parametrize("number", [errno.ENOSYS, errno.EPERM])
def test_scripts_run_where_the_system_has_no_pidfd_open(number: int, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: Any) -> int:
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr(os, "pidfd_open", refuse, raising=False)
    for run in (asyncio.run, uvloop.run):
        assert run(sh("echo out; exit 1")) == Outcome(WARNING, "out\n")
        assert run(sh("sleep 1000", timeout_s=0.2)).output.startswith("Timed out")
    monkeypatch.delattr(os, "pidfd_open")
    assert asyncio.run(sh("true")).status is PASSING


@pytest.mark.ci
async def test_a_script_that_closes_its_output_costs_nothing_while_it_goes_on() -> None:
    gc.collect()  # which would be counted, too
    before = sum(psutil.Process().cpu_times()[:2])
    assert (await sh("exec >&- 2>&-; sleep 1")).status is PASSING
    assert sum(psutil.Process().cpu_times()[:2]) - before < 0.6, "whoever asks again and again takes the whole second"


def open_files() -> int:
    """Of this process, but for what earlier tests left to the garbage collector."""
    gc.collect()
    return len(os.listdir("/proc/self/fd"))


def zombies() -> list[int]:
    return [child.pid for child in psutil.Process().children() if child.status() == psutil.STATUS_ZOMBIE]


@pytest.mark.ci
async def test_runs_leave_nothing_open_and_no_zombies() -> None:
    await sh("true")
    files, ended = open_files(), zombies()
    check = ScriptCheck(CheckDefinition(args=("true",)), 4096)
    for _ in range(20):
        await check.run()
    assert open_files() < files + 20, "one for each run; this process may have opened some for itself"
    assert set(zombies()) <= set(ended)


@pytest.mark.ci
async def test_scripts_run_beside_each_other(tmp_path: Path) -> None:
    met = f"touch {tmp_path}/$$; until [ $(ls {tmp_path} | wc -l) = 20 ]; do sleep 0.1; done"
    outcomes = await asyncio.gather(*(sh(met) for _ in range(20)))
    assert {outcome.status for outcome in outcomes} == {PASSING}


def test_a_tail_keeps_the_end_and_counts_all() -> None:
    tail = Tail(4)
    for number in range(10):
        tail.write(str(number).encode() * 2)
    assert (tail.total, tail.text) == (20, "8899")


# Services of the operating system


SYSTEMCTL = """#!/bin/sh
[ "$1 $2" = "is-active --" ] || exit 99
case $3 in
up) echo active ;;
slow) sleep 100 ;;
*) echo inactive; exit 3 ;;
esac
"""


@pytest.fixture
def systemctl(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A systemd that knows two services."""
    program = tmp_path / "systemctl"
    program.write_text(SYSTEMCTL)
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("name", "outcome"),
    [
        ("up", Outcome(PASSING, 'OS service "up" is active')),
        ("down", Outcome(CRITICAL, 'OS service "down" is not active: inactive')),
        ("slow", Outcome(CRITICAL, 'OS service "slow": systemctl did not respond in time')),
        ("--version", Outcome(CRITICAL, 'OS service "--version" is not active: inactive')),
    ],
)
@pytest.mark.usefixtures("systemctl")
async def test_a_service_of_the_system_passes_while_it_is_active(name: str, outcome: Outcome) -> None:
    timeout_s = 1.0 if name == "slow" else 60.0
    assert await OsServiceCheck(CheckDefinition(os_service=name, timeout_s=timeout_s)).run() == outcome


async def test_without_systemd_a_service_of_the_system_is_critical(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    outcome = await OsServiceCheck(CheckDefinition(os_service="x")).run()
    assert (outcome.status, "cannot run systemctl" in outcome.output) == (CRITICAL, True)


# Docker


def framed(*parts: tuple[int, bytes]) -> bytes:
    return b"".join(struct.pack(">BxxxI", kind, len(text)) + text for kind, text in parts)


class Engine:
    """The part of the Docker Engine API that a check needs; the container's name is the exit code."""

    def __init__(self) -> None:
        self.commands: list[Any] = []
        self.transports: list[asyncio.WriteTransport] = []
        self.output = framed((1, b"out\n"), (2, b"err\n"))
        self.has_sent_output = False
        """Whether all of the output was taken; else the script still runs, since it cannot write."""
        self.asked = 0

    async def handle(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.transports.append(writer.transport)
        head = (await reader.readuntil(b"\r\n\r\n")).decode()
        size = next((int(line.split(":")[1]) for line in head.split("\r\n") if line.lower().startswith("content-length")), 0)
        body = json.loads(await reader.readexactly(size) or b"null")
        path = head.split()[1].split("/")
        match path[1:]:
            case ["containers", "gone", "exec"]:
                self.send(writer, 404, b'{"message": "No such container: gone"}')
            case ["containers", "paused", "exec"]:
                self.send(writer, 409, b'{"message": "Container is paused"}')
            case ["containers", "hangs", "exec"]:
                await reader.read()
            case ["containers", "odd", "exec"]:
                self.send(writer, 201, b"[1, 2]")
            case ["containers", container, "exec"]:
                self.commands.append(body["Cmd"])
                self.send(writer, 201, json.dumps({"Id": container}).encode())
            case ["exec", _, "start"]:
                writer.write(b"HTTP/1.1 200 OK\r\nContent-Type: application/vnd.docker.raw-stream\r\n\r\n")
                size = 1 if len(self.output) < 1000 else 65_536
                with contextlib.suppress(ConnectionError):
                    for start in range(0, len(self.output), size):
                        writer.write(self.output[start : start + size])
                        await writer.drain()
                    self.has_sent_output = True
            case ["exec", exec_id, "json"]:
                self.asked += 1
                has_ended = self.has_sent_output and self.asked > 1
                self.send(writer, 200, json.dumps({"ExitCode": int(exec_id) if has_ended else None, "Running": not has_ended}).encode())
        writer.close()

    def send(self, writer: asyncio.StreamWriter, code: int, body: bytes) -> None:
        writer.write(b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n" % (code, len(body)) + body)


@pytest.fixture
async def engine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Engine]:
    engine = Engine()
    server = await asyncio.start_unix_server(engine.handle, str(tmp_path / "docker.sock"))
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/docker.sock")
    yield engine
    server.close()
    for transport in engine.transports:
        if not transport.is_closing():
            transport.abort()
    await server.wait_closed()
    await asyncio.sleep(0)  # transports close in a later turn


async def docker(container: str, limit: int = 4096) -> Outcome:
    timeout_s = 1.0 if container == "hangs" else 60.0
    definition = CheckDefinition(docker_container_id=container, args=("a", "b c"), timeout_s=timeout_s)
    return await DockerCheck(definition, Dialer(), limit).run()


@pytest.mark.parametrize(("code", "status"), [(0, PASSING), (1, WARNING), (2, CRITICAL)])
async def test_a_script_in_a_container_is_judged_as_one_outside(engine: Engine, code: int, status: HealthStatus) -> None:
    assert await docker(str(code)) == Outcome(status, "out\nerr\n")
    assert engine.commands == [["a", "b c"]]


async def test_output_of_a_container_is_cut_as_that_of_a_script(engine: Engine) -> None:
    engine.output = framed(*((1, b"%04d\n" % number) for number in range(100)))
    assert (await docker("0", 10)).output == "Captured 10 of 500 bytes\n...\n0098\n0099\n"


async def test_a_script_in_a_container_may_say_more_than_is_kept(engine: Engine) -> None:
    engine.output = framed((1, b"x" * 8_000_000))
    assert await docker("0", 10) == Outcome(PASSING, "Captured 10 of 8000000 bytes\n...\nxxxxxxxxxx")


async def test_an_engine_may_listen_on_tcp_with_or_without_tls(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, certificate: tuple[Path, Path], server_tls: ssl.SSLContext
) -> None:
    async with serving(Engine().handle) as port:
        monkeypatch.setenv("DOCKER_HOST", f"tcp://127.0.0.1:{port}")
        assert await docker("0") == Outcome(PASSING, "out\nerr\n")
    async with serving(Engine().handle, ssl=server_tls) as port:
        monkeypatch.setenv("DOCKER_HOST", f"tcp://127.0.0.1:{port}")
        monkeypatch.setenv("DOCKER_TLS_VERIFY", "1")
        monkeypatch.setenv("DOCKER_CERT_PATH", str(tmp_path))
        assert f"in {tmp_path} cannot be used: no such file" in (await docker("0")).output
        for name, source in (("ca.pem", 0), ("cert.pem", 0), ("key.pem", 1)):
            (tmp_path / name).write_bytes(certificate[source].read_bytes())
        assert await docker("0") == Outcome(PASSING, "out\nerr\n")


@pytest.mark.parametrize("host", ["ssh://user@host", "tcp://", "tcp://127.0.0.1:x", "npipe:////./pipe/docker_engine"])
async def test_an_engine_that_cannot_be_reached_in_that_way_is_named(host: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOCKER_HOST", host)
    outcome = await docker("0")
    assert (outcome.status, f'DOCKER_HOST is "{host}": only unix://PATH' in outcome.output) == (CRITICAL, True)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("container", "output"),
    [
        ("gone", "create exec failed for unknown container gone"),
        ("paused", "create exec failed for container paused with status 409: Container is paused"),
        ("hangs", "docker exec in container hangs: timed out"),
        ("odd", "create exec failed for container odd with status 201: "),
    ],
)
@pytest.mark.usefixtures("engine")
async def test_an_engine_that_does_not_run_it_is_critical(container: str, output: str) -> None:
    assert await docker(container) == Outcome(CRITICAL, output)


async def test_without_an_engine_a_container_is_critical(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/none.sock")
    outcome = await docker("0")
    assert (outcome.status, outcome.output.endswith("none.sock: connect: no such file or directory")) == (CRITICAL, True)


async def test_a_script_that_hangs_in_a_container_is_not_started_again(engine: Engine) -> None:
    check = DockerCheck(CheckDefinition(docker_container_id="0", args=("a",), timeout_s=600), Dialer(), 100)
    engine.asked = -(10**9)  # it stays running
    first = asyncio.create_task(check.run())
    await until(lambda: engine.has_sent_output)
    await skip(600)
    assert (await first).output.endswith("timed out")
    second = asyncio.create_task(check.run())
    await until(lambda: second.done() or len(engine.commands) > 1)
    engine.asked = 1
    assert ((await second).status, len(engine.commands)) == (CRITICAL, 1)
    assert (await check.run()).status is PASSING


async def test_the_tls_settings_of_the_agent_do_not_apply_to_the_engine(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, certificate: tuple[Path, Path], server_tls: ssl.SSLContext
) -> None:
    own: Any = SimpleNamespace(server_name="server.dc1.consul", context=lambda **_: ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
    for name, source in (("ca.pem", 0), ("cert.pem", 0), ("key.pem", 1)):
        (tmp_path / name).write_bytes(certificate[source].read_bytes())
    async with serving(Engine().handle, ssl=server_tls) as port:
        monkeypatch.setenv("DOCKER_HOST", f"tcp://127.0.0.1:{port}")
        monkeypatch.setenv("DOCKER_TLS_VERIFY", "1")
        monkeypatch.setenv("DOCKER_CERT_PATH", str(tmp_path))
        check = DockerCheck(CheckDefinition(docker_container_id="0", args=("a", "b c")), Dialer(own), 4096)
        assert await check.run() == Outcome(PASSING, "out\nerr\n")


async def test_undecodable_bytes_of_a_flag_reach_the_program() -> None:
    outcome = await ScriptCheck(CheckDefinition(args=("printf", "\udcc3\udca9")), 100).run()
    assert outcome.output == "é"
