"""A cluster of the last release is upgraded on its data directories, does its daily work, and goes back. Backups pass both ways."""

from pathlib import Path

import pytest

from tests.support.waiting import eventually

from ...unit.common.backup.consul_files import consuls_file, key
from ..harness.fleet import AGENTS, Fleet, Node
from ..harness.machines import site_in
from ..harness.program import prepared_rostra
from .previous import LAST, NoHistory, commit_of, prepared_version
from .replacing import SOON_S, replace

pytestmark = pytest.mark.process


def work(fleet: Fleet, client: Node, stage: str) -> None:
    """Services come and go at the client, a lock passes after its delay, and every server has the result."""
    api = client.api
    eventually(lambda: api.put(f"/v1/kv/stages/{stage}", stage).status_code == 200, SOON_S, f"{stage}: a key is written")
    for name in (stage, "passing-by"):
        api.put("/v1/agent/service/register", {"Name": name, "Port": 80}).raise_for_status()
    eventually(lambda: "passing-by" in api.get("/v1/catalog/services").json(), SOON_S)
    api.put("/v1/agent/service/deregister/passing-by").raise_for_status()
    for _ in range(2):
        session = eventually(lambda: api.put("/v1/session/create", {"LockDelay": "1s"}).json()["ID"], SOON_S)
        eventually(lambda session=session: api.put(f"/v1/kv/lock?acquire={session}", stage).json() is True, SOON_S)
        api.put(f"/v1/session/destroy/{session}").raise_for_status()
    for server in fleet.servers:
        eventually(lambda at=server: {stage, "passing-by"} & at.api.get("/v1/catalog/services?stale").json().keys() == {stage}, SOON_S)


def test_there_and_back(tmp_path: Path) -> None:
    try:
        old, new = prepared_version(commit_of(LAST)), prepared_rostra()
    except NoHistory as reason:
        pytest.skip(str(reason))
    fleet = Fleet(tmp_path, AGENTS, block=233)
    client = fleet.add_client("web-1", "-hcl=leave_on_terminate = false")
    first, *others = fleet.servers
    file = str(tmp_path / "backup.snap")

    try:
        replace(old, *fleet.servers, client)
        work(fleet, client, "old")
        assert old.run(tmp_path, "snapshot", "save", f"-http-addr={first.http_address}", file).returncode == 0
        replace(new, first, client)
        work(fleet, client, "mixed")
        eventually(lambda: client.api.get("/v1/console/status").json()["state"] == "passing", SOON_S, "an upgrade can wait for the status")
        foreign = tmp_path / "foreign.snap"
        foreign.write_bytes(consuls_file(key("stages/old"), key("stages/mixed", Value="7")))
        first.cli("snapshot", "restore", str(foreign))
        for server in fleet.servers:
            eventually(lambda at=server: at.api.get("/v1/kv/stages/mixed?raw&stale").json() == 7, SOON_S)
        replace(new, *others)
        work(fleet, client, "new")
        assert first.api.get("/v1/kv/stages?keys").json() == ["stages/mixed", "stages/new", "stages/old"]
        first.cli("snapshot", "restore", file)
        assert first.api.get("/v1/kv/stages?keys").json() == ["stages/old"]
        work(fleet, client, "restored")
        first.cli("snapshot", "save", file)
        replace(old, *fleet.servers, client)
        work(fleet, client, "back")
        assert first.api.get("/v1/kv/stages?keys").json() == ["stages/back", "stages/old", "stages/restored"]
        assert old.run(tmp_path, "snapshot", "restore", f"-http-addr={first.http_address}", file).returncode == 0
        assert first.api.get("/v1/kv/stages?keys").json() == ["stages/old", "stages/restored"]
    finally:
        for node in fleet.nodes.values():
            node.stop()


def test_a_secure_cluster_goes_there_and_back(tmp_path: Path) -> None:
    """Each version uses the other one's credentials, secrets and encrypted backups, and admits the other one's nodes."""
    try:
        old, new = prepared_version(commit_of(LAST)), prepared_rostra()
    except NoHistory as reason:
        pytest.skip(str(reason))
    with site_in(tmp_path) as site:
        site.program = old
        first = site.first("s1")
        for name in ("s2", "s3"):
            site.machine(name).start(f"-invite={first.invite(Server=True)}").serves()
        site.machine("c1").start(f"-invite={first.invite()}", "-hcl=leave_on_terminate = false").serves()
        members = list(site.machines)
        for stage, program, other in (("new", new, old), ("back", old, new)):
            backup = str(tmp_path / f"before-{stage}.snap")
            first.cli("snapshot", "save", backup)
            for machine in members:
                eventually(lambda: first.voters() == {"s1", "s2", "s3"}, SOON_S)
                machine.stop().start(program=program).serves()
                eventually(lambda at=machine, stage=stage: at.api.put(f"/v1/kv/{stage}/{at.name}").json() is True, SOON_S)
            assert len(first.api.get(f"/v1/kv/{stage}?keys").json()) == len(members)
            site.machine(f"joins-{stage}").start(f"-invite={first.invite()}", program=other).serves()
            first.cli("snapshot", "restore", backup)
            assert first.api.get(f"/v1/kv/{stage}?keys").status_code == 404
