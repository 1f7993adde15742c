"""What a developer does on a Mac. These tests use the default ports, and none of the Linux-only test harness:

python -m pytest --noconftest tests/process/macos/scenarios.py
"""

import asyncio
import json
import os
import re
import signal
import socket
import subprocess
import sys
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import dns.message
import dns.query
import httpx
import pytest

from rostra.local.checks.tunnel import tunnel
from rostra.testing import Agent, StartCluster
from tests.support.pressure import stretched
from tests.support.waiting import eventually

ROSTRA = (sys.executable, "-P", "-m", "rostra.cli")
LIMIT_S = 30.0


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert sys.platform == "darwin"
    monkeypatch.chdir(tmp_path)


def rostra(*arguments: str, code: int = 0) -> str:
    done = subprocess.run([*ROSTRA, *arguments], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    assert (done.returncode, "Traceback" in done.stdout) == (code, False), done.stdout
    return done.stdout


@contextmanager
def running(*arguments: str, code: int = 0) -> Generator[subprocess.Popen[bytes]]:
    """Runs a command with its output in the file ``log``, and stops it with SIGTERM."""
    with open("log", "wb") as output, subprocess.Popen([*ROSTRA, *arguments], stdout=output, stderr=output) as process:
        try:
            yield process
        finally:
            process.terminate()
            process.wait()
            print(log())
    assert (process.returncode, "Traceback" in log()) == (code, False)


def log() -> str:
    return Path("log").read_text()


def get(path: str, port: int = 8500) -> Any:
    return httpx.get(f"http://127.0.0.1:{port}/v1/{path}", timeout=stretched(5.0), verify=False, trust_env=False).raise_for_status().json()


def resolves(name: str, port: int = 8600, timeout_s: float = 2.0) -> bool:
    return bool(dns.query.udp(dns.message.make_query(name, "A"), "127.0.0.1", port=port, timeout=timeout_s).answer)


def has_exited(pid: str) -> bool:
    return subprocess.run(["ps", "-o", "stat=", "-p", pid], capture_output=True, text=True, check=False).stdout.strip()[:1] in ("", "Z")


def test_a_dev_agent_serves_http_and_dns_and_runs_script_checks() -> None:
    service = {"name": "web", "check": {"args": ["sh", "-c", "echo fine"], "interval": "1s"}}
    Path("web.json").write_text(json.dumps({"service": service, "addresses": {"dns": "0.0.0.0"}}))
    loopback = '{{ GetAllInterfaces | include "flags" "loopback" | include "type" "IPv4" | limit 1 | attr "address" }}'
    with running("agent", "-dev", f"-bind={loopback}", "-config-file=web.json", "-enable-local-script-checks"):
        eventually(lambda: resolves("web.service.consul"), LIMIT_S)
        assert get("health/checks/web")[0]["Output"] == "fine\n"
        assert get("agent/host")["Errors"] == ["Memory, CPU and Host require Linux"]
        assert get("agent/metrics")["Gauges"]
        status = subprocess.run([*ROSTRA, "status"], capture_output=True, text=True, check=False).stdout  # the disk may be nearly full
        assert re.search(r"^disk +(passing|warning|critical)", status, re.MULTILINE), status
        assert "ProtectProc" not in status
        rostra("snapshot", "save", "backup")
        rostra("snapshot", "restore", "backup")


def test_a_secure_server_starts_from_the_files_of_init() -> None:
    rostra("init", "-servers=127.0.0.1", "secrets")
    Path("server.hcl").write_text('data_dir = "data"\nbind_addr = "127.0.0.1"\nserver = true\nbootstrap_expect = 1\n')
    rostra("validate", "server.hcl")
    with running("agent", "-config-file=server.hcl", "-init-from=secrets/cluster.json", "-hcl=dns_config { workers = 2 }"):
        eventually(lambda: get("status/leader"), LIMIT_S)
        eventually(lambda: "dns_config.workers requires Linux" in log(), LIMIT_S)


def test_a_data_directory_that_requires_linux_is_rejected() -> None:
    flags = ("agent", "-server", "-bootstrap", "-bind=127.0.0.1")
    assert "at most 88 bytes" in rostra(*flags, f"-data-dir={'d' * 89}", code=1)
    assert "a comma in a unix socket path is supported only on Linux" in rostra(*flags, "-data-dir=a,b", code=1)


def test_up_runs_six_processes() -> None:
    with running("up"):
        eventually(lambda: resolves("consul.service.consul") and get("status/leader"), LIMIT_S)
        eventually(lambda: re.search(r"local +\| .*connected to catalog", log()), LIMIT_S)


def test_up_runs_three_servers_on_one_address_and_they_exit_when_it_is_killed() -> None:
    with running("up", "-servers=3", code=-signal.SIGKILL) as up:
        eventually(lambda: "the cluster is ready" in log(), LIMIT_S)
        assert "the leader is server-" in log()
        eventually(lambda: sorted(get("status/peers")) == ["127.0.0.1:8300", "127.0.0.1:8310", "127.0.0.1:8320"], LIMIT_S)
        eventually(lambda: len(get("agent/members?wan=1")) == 3, LIMIT_S)
        assert "is already running" in rostra("up", "-servers=1", code=1)
        rostra("up", "-kill=server-2")
        rostra("up", "-start=server-2")
        eventually(lambda: len(get("catalog/nodes", 8510)) == 3, LIMIT_S)
        up.kill()
        eventually(lambda: all(map(has_exited, re.findall(r"is process (\d+)", log()))), LIMIT_S)
    with running("up", "-servers=1"):  # replaces the control socket that was left behind
        eventually(lambda: "the cluster is ready" in log(), LIMIT_S)
    assert "you run no cluster" in rostra("up", "-stop=server-1", code=1)


def test_the_plugin_starts_an_agent_that_avoids_the_default_ports(rostra_agent: Agent) -> None:
    assert rostra_agent.host == "127.0.0.1"
    assert rostra_agent.ports.http != 8500
    rostra_agent.set_clock(60)
    rostra_agent.restart()
    rostra_agent.add_service("web")
    assert resolves("web.service.consul", rostra_agent.ports.dns, stretched(5.0))


def test_the_plugin_partitions_a_cluster(rostra_cluster: StartCluster) -> None:
    cluster = rostra_cluster(3)
    leader = cluster.leader
    cluster.cut(leader, [each for each in cluster.servers if each is not leader])
    eventually(lambda: cluster.leader is not leader, LIMIT_S)


def test_a_killed_lock_command_stops_a_descendant_in_another_session(rostra_agent: Agent) -> None:
    program = "import subprocess as s; p = s.Popen(['sleep', '600'], start_new_session=True); print('pid', p.pid, flush=True); p.wait()"
    with running("lock", "-shell=false", "job", sys.executable, "-c", program, code=-signal.SIGKILL) as lock:
        pid = eventually(lambda: re.search(r"pid (\d+)\n", log()), LIMIT_S)[1]
        lock.kill()
        eventually(lambda: has_exited(pid), LIMIT_S)


def test_an_agent_raises_the_limit_of_256_open_files() -> None:
    program = (
        "import resource; from rostra.common.process_limits import set_agent_limits, start_program; set_agent_limits(); "
        "start_program(['sh', '-c', 'ulimit -n']).wait(); print(resource.getrlimit(resource.RLIMIT_NOFILE)[0])"
    )
    of_script, own = subprocess.check_output(["sh", "-c", 'ulimit -Sn 256; exec "$@"', "sh", sys.executable, "-c", program]).split()
    assert int(of_script) == 256 < int(own)


async def test_the_tunnel_of_a_grpc_check_works_with_a_long_tmpdir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / ("t" * 100)))
    ours, theirs = socket.socketpair()
    with theirs:
        theirs.send(b"hello\n")
        async with tunnel(await asyncio.open_connection(sock=ours)) as target:
            reader, writer = await asyncio.open_unix_connection(target.removeprefix("unix:"))
            assert await reader.readline() == b"hello\n"
            writer.close()
    with pytest.raises(FileNotFoundError):
        os.stat(target.removeprefix("unix:"))
