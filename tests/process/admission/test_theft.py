"""A server is stolen, and directly afterwards all servers are lost. The operator types the commands of members.md and recovery.md."""

import itertools
import json
import shutil
import threading
import time
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.process.deploy.previous import LAST, NoHistory, commit_of, prepared_version
from tests.process.harness.defaults import SOON_S
from tests.process.harness.lan import reason_against
from tests.process.harness.machines import Machine, Site, site_on_lan
from tests.process.harness.program import Program, prepared_rostra
from tests.support.waiting import eventually

from .secrets import found_on, secrets_in, token_in

pytestmark = [pytest.mark.process, pytest.mark.timeout(900)]

SERVERS = ("s1", "s2", "s3")
ATTEMPT_S = 10.0
"""How long a machine of the thief runs if it is not refused."""


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    if reason := reason_against():
        pytest.skip(reason)
    with site_on_lan(tmp_path, (*SERVERS, "web", "away", "early", "again")) as site:
        yield site


@pytest.fixture(params=["new", "upgraded"])
def first_program(request: pytest.FixtureRequest) -> Program:
    """The version that makes the cluster."""
    try:
        return prepared_rostra() if request.param == "new" else prepared_version(commit_of(LAST))
    except NoHistory as error:
        pytest.skip(str(error))


def test_a_theft_and_then_a_total_loss(site: Site, first_program: Program) -> None:
    secrets, stolen_files, destination = (site.directory / name for name in ("secrets", "stolen-files", "backups"))
    s1, s2, stolen, web, away, early, again = site.machines
    made = first_program.run(site.directory, "init", "-servers", ",".join(site[name].host for name in SERVERS), str(secrets))
    assert made.returncode == 0, made.stderr
    shutil.copytree(secrets, stolen_files)
    site.token = stolen_token = token_in(secrets)
    saves = f"-backup-to={destination}"
    for server, files in ((s1, secrets), (s2, secrets), (stolen, stolen_files)):
        server.start(f"-init-from={files}/cluster.json", "-bootstrap-expect=3", saves, program=first_program)
    for client in (web, away):
        client.start(f"-invite-file={secrets}/invite", program=first_program)
    eventually(lambda: away.serves().voters() == set(SERVERS), SOON_S)
    web.serves().cli("kv", "put", "motto", "hello")
    if first_program is not prepared_rostra():
        for agent in (s1, s2, stolen, web, away):
            agent.serves().stop()
            agent.start(program=prepared_rostra()).serves()
    away.stop()

    # The stolen server leads, and the thief has already joined under a second name.
    thiefs_file = f"-init-from={stolen_files}/cluster.json"
    early.start(thiefs_file).serves()
    eventually(lambda: leads(stolen, s1), SOON_S, "the stolen server leads")
    with returning(again, thiefs_file):
        said = s1.cli("rotate", "all", "-stolen=s3", "-keep=s1,s2,web,away", "-yes", str(secrets))
    assert "The newest backup contains the current members and secrets" in said
    site.token = token_in(secrets)
    new_secrets = secrets_in(secrets)
    assert found_on(s1.data, new_secrets) == set(new_secrets), "the search finds them where they are"

    for server in (s1, s2):
        server.kill()
    for server in (s1, s2):
        shutil.rmtree(server.data)
    s1.start("-server", f"-init-from={destination}", f"-backup-key-file={secrets}/backup.key", saves).serves()
    s2.start(f"-init-from={secrets}/cluster.json", "-bootstrap-expect=3", saves)
    away.start()
    for client in (web, away):
        assert client.serves().cli("kv", "get", "motto") == "hello\n"
    eventually(lambda: web.voters() == {"s1", "s2"}, SOON_S)

    # The stolen machine returns with its disk, and then as a new one.
    stolen.kill()
    stolen.start()
    eventually(lambda: "failed to fetch node certificate" in stolen.process.output, SOON_S, "the stolen server is refused")
    early.kill()
    assert early.start(thiefs_file, "-node=late", f"-data-dir={early.data}/late").process.wait(SOON_S) == 1
    assert s1.api.get("/v1/acl/nodes", headers={"X-Consul-Token": stolen_token}).status_code == 403
    assert {each["Node"] for each in json.loads(s1.cli("node", "list", "-format=json"))} == {"s1", "s2", "web", "away"}
    assert {each["Name"] for each in s1.api.get("/v1/agent/members").json() if each["Status"] == 1} == {"s1", "s2", "web", "away"}
    for machine in (stolen, early, again):
        assert found_on(machine.data, new_secrets) == set(), machine.name


def leads(server: Machine, desk: Machine) -> bool:
    desk.run("operator", "raft", "transfer-leader", f"-id={(server.data / 'node-id').read_text().strip()}")
    return desk.api.get("/v1/status/leader").json() == f"{server.host}:8300"


@contextmanager
def returning(machine: Machine, *flags: str) -> Generator[None]:
    """The machine asks for admission again and again, each time with a new name and a new data directory."""
    done = threading.Event()

    def attempts() -> None:
        for number in itertools.count():
            process = machine.start(*flags, f"-node=thief-{number}", f"-data-dir={machine.data}/{number}").process
            until = time.monotonic() + ATTEMPT_S
            while process.is_running and time.monotonic() < until and not done.wait(0.2):
                pass
            machine.kill()
            if done.wait(1.0):
                return

    thief = threading.Thread(target=attempts)
    thief.start()
    try:
        yield
    finally:
        done.set()
        thief.join()
    assert len(machine.processes) > 1
