"""The service ``restore`` of the Compose files, as a process in a network of its own."""

import shlex
from pathlib import Path

import pytest
import yaml

from tests.support.waiting import eventually

from ..harness.program import Program, this_rostra
from ..harness.running import Running
from .pods import ROOT, Network

pytestmark = pytest.mark.process

START_LIMIT_S = 60.0
FILES = [ROOT / "deploy" / "docker" / name for name in ("compose.yaml", "compose-roles.yaml")]


def test_both_files_restore_alike() -> None:
    three, one = (yaml.safe_load(file.read_text())["services"]["restore"]["entrypoint"][2] for file in FILES)
    alone = three.replace(" \\\n  -retry-join=server-2 -retry-join=server-3", "")
    assert one == alone.replace("-node=server-1", "-node=node-1").replace("volume server-1", "volume node")


def test_the_first_server_starts_as_usual_on_the_volume_that_restore_has_filled(tmp_path: Path, network: Network) -> None:
    services, rostra = yaml.safe_load(FILES[0].read_text())["services"], this_rostra()
    program = Program([*network.prefix, *rostra.command], rostra.environment)
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin" / "rostra").write_text(f'#!/bin/sh\nexec {shlex.join(rostra.command)} "$@"\n')
    (tmp_path / "bin" / "rostra").chmod(0o755)
    shell = Program([*network.prefix, "env", f"PATH={tmp_path}/bin:/usr/bin:/bin"], rostra.environment)

    def here(words: list[str], volume: str) -> list[str]:
        replacements = {"$$": "$", "0.0.0.0": "127.0.0.1", "/var/lib/rostra": f"{tmp_path}/{volume}", "/secrets/servers": "/secrets/admin"}
        for old, new in (*replacements.items(), ("/secrets", str(tmp_path))):
            words = [word.replace(old, new) for word in words]
        return words

    program.run(tmp_path, "init", "-servers=server-1,server-2,server-3", str(tmp_path / "admin")).check_returncode()
    token = {"CONSUL_HTTP_TOKEN": (tmp_path / "admin" / "admin.env").read_text().partition("TOKEN=")[2].split()[0]}
    command, restore = [*services["server-1"]["command"], "-node=server-1"], here(services["restore"]["entrypoint"], "new")
    server = Running(program, tmp_path, [*here(command, "old"), "-bootstrap-expect=1"])
    try:
        eventually(lambda: program.run(tmp_path, "kv", "put", "motto", "hello", env=token).returncode == 0, START_LIMIT_S)
        program.run(tmp_path, "snapshot", "save", str(tmp_path / "saved.snap.age"), env=token).check_returncode()
        server.kill()

        assert Running(shell, tmp_path, [*restore, str(tmp_path / "missing")]).wait(START_LIMIT_S) != 0
        server = Running(shell, tmp_path, [*restore, str(tmp_path / "saved.snap.age")])
        assert server.wait(START_LIMIT_S) == 0, server.output
        assert "already contains a cluster" in shell.run(tmp_path, *restore, str(tmp_path / "saved.snap.age")).stderr

        server = Running(program, tmp_path, here(command, "new"))
        eventually(lambda: program.run(tmp_path, "kv", "get", "motto", env=token).stdout == "hello\n", START_LIMIT_S)
    finally:
        server.kill()
