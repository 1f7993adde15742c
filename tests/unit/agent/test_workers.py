"""What is sent to the processes that serve DNS."""

import asyncio
import json
import os
import random
import shutil
import sys
from pathlib import Path

import pytest
import uvloop

from rostra.agent.compose.dns import _build_workers
from rostra.agent.directory import DataDirectory
from rostra.agent.parent import PRELOADING, WORKER_VARIABLE
from rostra.agent.workers import DnsWorkers
from rostra.common.model.identity import Identity
from rostra.config import load
from rostra.config.effective import as_json
from tests.support.builders import context_for
from tests.support.waiting import until


async def test_workers_act_for_the_token_of_dns_and_know_no_other(tmp_path: Path) -> None:
    effective = json.loads(as_json(load(["-dev", '-hcl=acl { default_policy = "deny" tokens { dns = "s3cret" agent = "other" } }'], {})))
    effective["acl"]["enabled"] = True
    workers = DnsWorkers(1, Identity("n1", "", "dc1"), tmp_path, [], random.Random(1))
    workers.configure(effective, "s3cret")
    await workers.start()
    acl = json.loads((tmp_path / "dns-workers.json").read_text())["acl"]
    assert (acl["default_policy"], acl["tokens"]) == ("deny", {"dns": "s3cret"})


async def test_workers_get_the_memory_limit_of_views(tmp_path):
    workers = DnsWorkers(1, Identity("n1", "", "dc1"), tmp_path, [], random.Random(1))
    workers.configure(json.loads(as_json(load(["-dev", "-hcl=limits { max_view_bytes = 2000000 }"], {}))))
    await workers.start()
    assert load(["-dev", f"-config-file={tmp_path / 'dns-workers.json'}"], {}, role="dns").settings.limits.max_view_bytes == 2_000_000


def test_starting_a_worker_runs_no_fork_handlers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Those of gRPC can abort the child."""
    forks: list[None] = []
    os.register_at_fork(before=lambda: forks.append(None))
    monkeypatch.setattr(sys, "executable", "false")

    async def run_until_a_worker_exits() -> None:
        workers = DnsWorkers(1, Identity("n1", "", "dc1"), tmp_path, [], random.Random(1))
        async with asyncio.TaskGroup() as tasks:
            running = tasks.create_task(workers.run())
            await until(lambda: workers.stats()["dns_workers"]["restarts"] != "0")
            running.cancel()

    uvloop.run(run_until_a_worker_exits())
    assert forks == []


async def test_a_configuration_that_could_not_be_written_is_written_later(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    workers = DnsWorkers(0, Identity("n1", "", "dc1"), tmp_path, [], random.Random(1))
    (tmp_path / "dns-workers.json.new").mkdir()
    workers._changed.set()  # as ``configure`` does while a worker runs
    async with asyncio.TaskGroup() as tasks:
        running = tasks.create_task(workers.run())
        await until(lambda: "failed to update dns worker configuration" in caplog.text)
        (tmp_path / "dns-workers.json.new").rmdir()
        await until((tmp_path / "dns-workers.json").exists)
        running.cancel()


@pytest.mark.parametrize("preloads", [True, False])
async def test_a_worker_preloads_if_its_parent_does(tmp_path, monkeypatch, preloads):
    program = tmp_path / "worker"
    program.write_text(f'#!/bin/sh\necho "${WORKER_VARIABLE}" > {tmp_path}/new && mv {tmp_path}/new {tmp_path}/seen\n')
    program.chmod(0o700)
    monkeypatch.setattr(sys, "executable", str(program))
    workers = DnsWorkers(1, Identity("n1", "", "dc1"), tmp_path, [], random.Random(1), preloads=preloads)
    async with asyncio.TaskGroup() as tasks:
        running = tasks.create_task(workers.run())
        await until((tmp_path / "seen").exists)
        running.cancel()
    assert ((tmp_path / "seen").read_text().strip() == PRELOADING) == preloads


@pytest.fixture
def dns_process(tmp_path, monkeypatch):
    """Returns a function that adds a DNS process to one data directory. None of its workers is running."""
    monkeypatch.chdir(tmp_path)
    directories = []

    def add(*flags):
        directories.append(DataDirectory(tmp_path, ["dns"]))
        return context_for(load(["-data-dir=.", *flags], {}, role="dns"), Identity("n1", "", "dc1"), directories[-1])

    yield add
    for directory in directories:
        directory.release()


async def test_a_change_while_no_worker_runs_reaches_the_next_one(dns_process, tmp_path):
    process = dns_process("-hcl=acl { enabled = true }")
    workers = _build_workers(process)
    await workers.start()
    await process.tokens.set("dns", "s3cret")
    async with asyncio.TaskGroup() as tasks:
        running = tasks.create_task(workers.run())
        await until(lambda: "s3cret" in (tmp_path / "dns-workers.json").read_text())
        running.cancel()


async def test_a_reload_waits_until_a_starting_worker_has_its_handlers(tmp_path, monkeypatch):
    program = tmp_path / "worker"
    lines = [
        f"#!{sys.executable}",
        "import pathlib, signal",
        "from rostra.agent import signals",
        "signal.signal(signal.SIGHUP, signal.SIG_DFL)",
        "signal.raise_signal(signal.SIGHUP)",
        "signals.hold_signals()",
        "pathlib.Path(__file__).with_name('reloads').write_text(str(len(signals._early_hangups)))",
    ]
    program.write_text("\n".join(lines))
    program.chmod(0o700)
    monkeypatch.setattr(sys, "executable", str(program))
    workers = DnsWorkers(1, Identity("n1", "", "dc1"), tmp_path, [], random.Random(1))
    async with asyncio.TaskGroup() as tasks:
        running = tasks.create_task(workers.run())
        await until(lambda: workers.stats()["dns_workers"]["restarts"] != "0")
        running.cancel()
    assert (tmp_path / "reloads").read_text() == "1"


async def test_workers_reload_when_the_node_renews_its_certificate(dns_process):
    process = dns_process()
    workers = _build_workers(process)
    await workers.start()
    assert not workers._changed.is_set()
    for notify in process.wiring.certificates.when_changed:
        notify()
    assert workers._changed.is_set()


async def test_two_dns_processes_of_a_node_keep_the_settings_of_their_workers_apart(dns_process, tmp_path):
    for port in (8601, 8602):
        await _build_workers(dns_process(f"-dns-port={port}")).start()
    assert {json.loads(file.read_text())["ports"]["dns"] for file in tmp_path.glob("dns*-workers.json")} == {8601, 8602}


async def test_the_agent_starts_on_a_full_disk_and_its_workers_follow(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(sys, "executable", "false")
    monkeypatch.setattr("rostra.agent.workers._RESTART_DELAY_S", 0.01)
    file, obstacle = tmp_path / "dns-workers.json", tmp_path / "dns-workers.json.new"
    file.write_text("left by a crash")
    obstacle.mkdir()
    workers = DnsWorkers(1, Identity("n1", "", "dc1"), tmp_path, [], random.Random(1))
    await workers.start()
    assert "workers start once it is written" in caplog.text
    async with asyncio.TaskGroup() as tasks:
        running = tasks.create_task(workers.run())
        workers._changed.set()
        await until(lambda: "failed to update dns worker configuration" in caplog.text)
        assert not file.exists()
        assert workers.stats()["dns_workers"] == {"running": "0", "restarts": "0"}
        obstacle.rmdir()
        await until(lambda: workers.stats()["dns_workers"]["restarts"] != "0")
        running.cancel()


async def test_a_worker_that_cannot_be_started_is_tried_again(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(sys, "executable", str(tmp_path / "missing"))
    monkeypatch.setattr("rostra.agent.workers._RESTART_DELAY_S", 0.01)
    workers = DnsWorkers(1, Identity("n1", "", "dc1"), tmp_path, [], random.Random(1))
    async with asyncio.TaskGroup() as tasks:
        running = tasks.create_task(workers.run())
        await until(lambda: "failed to start dns worker" in caplog.text)
        assert not workers.ready
        (tmp_path / "missing").symlink_to(shutil.which("false"))
        await until(lambda: workers.stats()["dns_workers"]["restarts"] != "0")
        running.cancel()


async def test_a_worker_leaves_ctrl_c_to_its_parent(tmp_path, monkeypatch):
    program = tmp_path / "worker"
    lines = [
        f"#!{sys.executable}",
        "import pathlib, signal",
        "from rostra.agent import signals",
        "signals.hold_signals()",
        "signal.raise_signal(signal.SIGINT)",
        "pathlib.Path(__file__).with_name('survived').touch()",
    ]
    program.write_text("\n".join(lines))
    program.chmod(0o700)
    monkeypatch.setattr(sys, "executable", str(program))
    workers = DnsWorkers(1, Identity("n1", "", "dc1"), tmp_path, [], random.Random(1))
    async with asyncio.TaskGroup() as tasks:
        running = tasks.create_task(workers.run())
        await until(lambda: workers.stats()["dns_workers"]["restarts"] != "0")
        running.cancel()
    assert (tmp_path / "survived").exists()
