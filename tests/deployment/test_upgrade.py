"""The released package is upgraded beneath Vault and Patroni, under real systemd with needrestart. ``pytest -s`` shows what it costs.

All timeouts have their defaults, so this needs a quiet machine. ``ROSTRA_LAST_PACKAGE`` names the released package, or one is built.
"""

import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest

from rostra.version import VERSION
from tests.support.waiting import Stopwatch, eventually

from ..interop.patroni.members import DIRECTORY as PATRONI
from ..interop.stack.isolation import BINARIES, ROOT, in_namespaces, own_directory
from ..interop.stack.programs import QUIET
from ..process.deploy.previous import LAST, commit_of
from .machines import Machine, booted, debian, link
from .packages import ADMIN, CURL, START_HTTPS_SERVER, package, wait_until_serving

pytestmark = pytest.mark.timeout(3600)

INSTALL = "NEEDRESTART_MODE=a apt-get install --yes "
JOIN = r'echo "invite = \"$(cat secrets/invite)\"" > /etc/rostra.d/rostra.hcl; systemctl start rostra'
VAULT = "curl -fsS localhost:8200/v1/sys/"
VAULT_SETTINGS = """
disable_mlock = true
api_addr      = "http://$address:8200"
listener "tcp" { address = "0.0.0.0:8200", tls_disable = true }
storage "consul" { token = "$CONSUL_HTTP_TOKEN" }
"""
PATRONI_SETTINGS = """
scope: shop
name: $HOSTNAME
consul: {host: "127.0.0.1:8500", token: "$CONSUL_HTTP_TOKEN", register_service: true}
restapi: {listen: "0.0.0.0:8008", connect_address: "$address:8008"}
bootstrap: {dcs: {loop_wait: 1}}  # so that it meets each restart
postgresql:
  listen: 0.0.0.0:5433
  connect_address: $address:5433
  data_dir: /var/lib/postgresql/shop
  bin_dir: $(echo /usr/lib/postgresql/*/bin)
  authentication: {superuser: {username: postgres}, replication: {username: copier}}
  pg_hba: [local all all trust, host all all all trust, host replication copier all trust]
"""


@pytest.fixture(scope="module")
def last_package(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    with pytest.MonkeyPatch.context() as patch:
        if "ROSTRA_LAST_PACKAGE" not in os.environ:
            directory = tmp_path_factory.mktemp("last")
            script = f"""
                git -C '{ROOT}' archive {commit_of(LAST)} | tar -x
                python -m build --wheel --no-isolation --outdir files
                # dpkg-shlibdeps must find Debian's libraries, not those of a locally installed compiler.
                export LD_LIBRARY_PATH=/usr/lib/$(dpkg-architecture -qDEB_HOST_MULTIARCH)
                SOURCE_DATE_EPOCH=1700000000 deploy/debian/build "$PWD/files" "$(ls files | cut -d- -f2)" '' ''
            """
            patch.setenv("PATH", str(Path(sys.executable).parent), prepend=":")
            subprocess.run(["sh", "-ec", script], cwd=directory, check=True)
            patch.setenv("ROSTRA_LAST_PACKAGE", str(next(directory.glob("files/*.deb"))))  # for the pytest in the namespaces
        yield Path(os.environ["ROSTRA_LAST_PACKAGE"])


@partial(in_namespaces, prepare=debian)
def test_the_old_agents_keep_serving_between_installation_and_restart(release: Path, last_package: Path) -> None:
    """Each feature is first used after the installation, when the files of the old version are gone."""
    directory = own_directory()
    shared = directory / "shared"
    shared.mkdir()
    shutil.copy(last_package, shared / "old.deb")
    shutil.copy(package(release), shared / "new.deb")
    with ExitStack() as stack:
        server, client, joining = (stack.enter_context(booted(directory / name, shared)) for name in ("server", "client", "joining"))
        link(server, client, joining)
        server.run("""
            dpkg --install old.deb; rostra init -servers 10.0.0.1 secrets
            install -m 0640 -g rostra secrets/cluster.json /etc/rostra-cluster.json
            sed 's/= 3/= 1/' /usr/share/rostra/secure-server.hcl > /etc/rostra.d/rostra.hcl
            systemctl start rostra
        """)
        client.run(f"dpkg --install old.deb; {JOIN}")
        for machine in (server, client):
            wait_until_serving(machine, "rostra")
        client.run("echo 'ports {' > /etc/rostra.d/broken.hcl")
        processes = [machine.show("MainPID") for machine in (server, client)]
        for machine in (server, client):
            assert "Not restarted" in machine.run(INSTALL + "./new.deb")
        for machine in (server, client):
            use_the_basic_features(machine)
        assert "restart it" in client.run(CURL.replace("-fsS", "-sS") + "localhost:8500/v1/operator/raft/configuration")
        joining.run(f"dpkg --install new.deb; {JOIN}")
        wait_until_serving(joining, "rostra")
        server.run(ADMIN + "rostra operator autopilot state; rostra operator raft list-peers")
        assert [machine.show("MainPID") for machine in (server, client)] == processes

        client.run("rm /etc/rostra.d/broken.hcl")
        for machine in (server, client):
            machine.run("systemctl restart rostra")
            wait_until_serving(machine, "rostra")
            assert not re.findall("Traceback.*|.*No module named.*|.*Failed with result.*", machine.run("journalctl -u rostra"))
            assert machine.run(ADMIN + "rostra kv get $(hostname)") == "kept"
            assert machine.run("ls /opt/rostra/lib | grep python") == f"python{(ROOT / '.python-version').read_text().strip()}"


def use_the_basic_features(machine: Machine) -> None:
    """Uses KV, sessions, health checks, discovery, DNS and ACL enforcement."""
    name, address = machine.run("hostname; hostname -I").split()[:2]
    api = "localhost:8500/v1"
    session = json.loads(machine.run(f"{CURL} -X PUT {api}/session/create"))["ID"]
    assert machine.run(f"{CURL} -X PUT -d kept {api}/kv/{name}?acquire={session}") == "true"
    assert "Permission denied" in machine.run(f"curl -sS -X PUT {api}/kv/{name}")

    machine.run(START_HTTPS_SERVER)
    targets: list[dict[str, object]] = [
        {"HTTP": f"http://{api}/status/leader"},
        {"HTTP": "https://localhost:8443"},
        {"TCP": "localhost:8443", "TCPUseTLS": True},
    ]
    service = {"Name": name, "Port": 80, "Checks": [{**target, "Interval": "1s", "TLSSkipVerify": True} for target in targets]}
    machine.run(f"{CURL} -X PUT -d '{json.dumps(service)}' {api}/agent/service/register")
    eventually(lambda: {check["Status"] for check in json.loads(machine.run(f"{CURL} {api}/health/checks/{name}"))} == {"passing"}, 30)
    for query, expected in {
        f"{name}.service.consul": address,
        f"+tcp {name}.service.consul SRV": f"1 1 80 {name}.node.dc1.consul.",
        f"-x {address}": f"{name}.node.dc1.consul.",
        "consul SOA": "ns.consul.",
    }.items():
        assert machine.run(f"dig @127.0.0.1 -p 8600 +short {query}").startswith(expected)


@partial(in_namespaces, prepare=debian)
def test_vault_and_patroni_through_an_upgrade_and_ten_restarts(release: Path, last_package: Path) -> None:
    directory = own_directory()
    shared = directory / "shared"
    shutil.copytree(next(PATRONI.glob("lib/*/site-packages")), shared / "patroni")
    for name, file in {"old.deb": last_package, "new.deb": package(release), "vault": BINARIES / "vault"}.items():
        shutil.copy(file, shared / name)
    with ExitStack() as stack:
        machines = [stack.enter_context(booted(directory / f"node-{number}", shared)) for number in range(1, 6)]
        *servers, first, second = machines
        link(*machines)
        start_cluster(servers, [first, second])
        token = start_programs(first, second)

        for server in servers:
            upgrade_server(server, first)
        assert losses(first) == []
        upgrade_beneath_the_leaders(first, second)
        hand_over(second, first, token)
        before = losses(first)
        upgrade_client(second)
        eventually(lambda: first.run(ADMIN + "rostra members").count(f" {VERSION} ") == len(machines), 30)

        for other in (*servers, second, first):
            for machine in (first, other):
                restart(machine, first)
                assert losses(first) == before
                assert is_active(first)
                first.run("curl -fsS localhost:8008/primary")


def start_cluster(servers: Sequence[Machine], clients: Sequence[Machine]) -> None:
    for machine in (*servers, *clients):
        machine.run("dpkg --install old.deb")
    servers[0].run("rostra init -servers 10.0.0.1 -servers 10.0.0.2 -servers 10.0.0.3 secrets")
    for server in servers:
        server.run("""
            install -m 0640 -g rostra secrets/cluster.json /etc/rostra-cluster.json
            cp /usr/share/rostra/secure-server.hcl /etc/rostra.d
            systemctl start --no-block rostra
        """)
    for server in servers:
        wait_until_serving(server, "rostra")
    for client in clients:
        client.run(JOIN)
        wait_until_serving(client, "rostra")


def start_programs(first: Machine, second: Machine) -> str:
    """Starts Vault and Patroni on both machines, and returns Vault's root token. The first machine leads."""
    made = {}
    for machine in (first, second):
        for name, text in {"vault.hcl": VAULT_SETTINGS, "patroni.yml": PATRONI_SETTINGS}.items():
            machine.run(f"{ADMIN}address=$(hostname -I | cut -d' ' -f1); cat > /etc/{name} <<END{text}END")
        quiet = " ".join(f"--setenv={name}={value}" for name, value in QUIET.items())
        machine.run(f"systemd-run --unit=vault --uid=nobody {quiet} /mnt/vault server -config /etc/vault.hcl")
        machine.run("systemd-run --unit=patroni --uid=postgres --setenv=PYTHONPATH=/mnt/patroni python3 -m patroni /etc/patroni.yml")
        eventually(partial(machine.run, VAULT + "seal-status"), 60)
        made = made or json.loads(machine.run(VAULT + """init -d '{"secret_shares": 1, "secret_threshold": 1}'"""))
        machine.run(f"{VAULT}unseal -d '{json.dumps({'key': made['keys'][0]})}'")
        eventually(lambda: is_active(first) and first.run("curl -fsS localhost:8008/primary"), 60)
    eventually(lambda: second.run("curl -fsS localhost:8008/replica"), 60)
    return str(made["root_token"])


def upgrade_server(server: Machine, primary: Machine) -> None:
    process = server.show("MainPID")
    said = server.run(INSTALL + "./new.deb")
    assert "rostra.service" in said.partition("restarts being deferred")[2], said
    assert server.show("MainPID") == process
    restart(server, primary)


def upgrade_client(client: Machine) -> None:
    assert "Restarting the client" in client.run(INSTALL + "./new.deb")
    wait_until_serving(client, "rostra")


def upgrade_beneath_the_leaders(first: Machine, second: Machine) -> None:
    """Prints what the stop of the old code costs without the step of the upgrade notes."""
    upgrade_client(first)
    watch = Stopwatch()
    eventually(lambda: is_active(first) or is_active(second), 120)
    print(f"a Vault is active {watch.elapsed_s:.0f} s after the agent is back; lost: {losses(first)}")


def hand_over(old: Machine, upgraded: Machine, token: str) -> None:
    """Moves both leads to the upgraded machine, as the upgrade notes advise."""
    if is_active(old):
        watch = Stopwatch()
        old.run(f"{VAULT}step-down -X PUT -H 'X-Vault-Token: {token}'")
        eventually(lambda: is_active(upgraded), 60)
        print(f"Vault's step-down took {watch.elapsed_s:.1f} s")
    if json.loads(old.run("curl -sS localhost:8008"))["role"] == "primary":
        wish = json.dumps({"leader": old.run("hostname"), "candidate": upgraded.run("hostname")})
        eventually(lambda: old.run(f"curl -fsS localhost:8008/switchover -d '{wish}'"), 60)


def restart(machine: Machine, primary: Machine) -> None:
    """Returns when the servers can lose one again, and Patroni has run three more cycles as the leader."""

    def cycles() -> int:
        return primary.run("journalctl -u patroni").count("the leader with the lock")

    watch = Stopwatch()
    machine.run("systemctl restart rostra")
    wait_until_serving(machine, "rostra")
    print(f"{machine.run('hostname')} serves after {watch.elapsed_s:.1f} s")
    seen = cycles()
    eventually(lambda: cycles() >= seen + 3, 60)
    eventually(lambda: json.loads(machine.run(CURL + "localhost:8500/v1/operator/autopilot/health"))["FailureTolerance"] == 1, 60)


def is_active(machine: Machine) -> bool:
    return not json.loads(machine.run("curl -sS localhost:8200/v1/sys/health"))["standby"]


def losses(machine: Machine) -> list[str]:
    """Returns the lines in which Vault or Patroni gave up the lead."""
    lines = machine.run("journalctl -o cat -u vault -u patroni").lower().splitlines()
    return [line for line in lines if "leadership lost" in line or "demot" in line]
