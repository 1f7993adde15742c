"""The files of ``deploy/release``, and its Debian package under real systemd.

``ROSTRA_RELEASE`` names the directory of a release. Without it, the tests build one from the checkout, which must be clean.
"""

import json
import re
import shutil
import subprocess
import tarfile
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

import pytest

from rostra.version import VERSION
from tests.support.lock import not_locked
from tests.support.waiting import Stopwatch, eventually

from ..interop.stack.isolation import ROOT, in_namespaces, own_directory
from .machines import Machine, booted, debian, link
from .packages import ADMIN, CURL, START_HTTPS_SERVER, package, wait_until_serving

pytestmark = pytest.mark.timeout(3600)

NEXT: Final = "99.0.0"
DIG: Final = "dig @127.0.0.1 -p 8600 +short "
UPGRADE: Final = "dpkg --install next.deb; needrestart -r a -l"
PYTHON: Final = "/opt/rostra/bin/python"
STANDALONE: Final = """
server = true
bootstrap = true
bind_addr = "127.0.0.1"
enable_local_script_checks = true
checks = [
  { name = "env", args = ["env"], interval = "1s" },
  { name = "https", http = "https://localhost:8443", interval = "1s" },
]
"""
CLIENT_ROLES: Final = ("rostra@gossip", "rostra@local", "rostra@dns", "rostra@gateway")
SERVER_ROLES: Final = (*CLIENT_ROLES, "rostra@consensus", "rostra@catalog")


def test_a_release_has_every_file_with_its_checksum(release: Path) -> None:
    checked = subprocess.check_output(["sha256sum", "--check", "SHA256SUMS"], cwd=release, text=True)
    archives = {f"rostra-{VERSION}{end}" for end in ("-py3-none-any.whl", ".tar.gz", ".tgz", "-site.tar.gz")}
    assert set(re.findall("(.+): OK", checked)) == {*archives, package(release).name, "LICENSES.txt"}
    with tarfile.open(release / f"rostra-{VERSION}-site.tar.gz") as site:
        assert "site/index.html" in site.getnames()


def test_every_bundled_library_is_listed_with_a_licence(release: Path) -> None:
    rows = (release / "LICENSES.txt").read_text().split("\n\n")[3]
    listed = re.findall(r"(?m)^(\S+) +(\S+) +\S", rows)
    contents = subprocess.check_output(["dpkg-deb", "--contents", package(release)], text=True)
    bundled = re.findall(r"(?m)site-packages/(?!rostra-)(\w+)-(\S+)\.dist-info/$", contents)
    assert (len(listed), not_locked(listed), not_locked(bundled)) == (len(bundled), [], [])
    assert {"grpcio", "botocore", "PyYAML", "opentelemetry-sdk"} <= dict(listed).keys()


def test_the_interpreter_and_its_libraries_are_the_pinned_ones_with_their_licences(release: Path) -> None:
    pins = dict(re.findall(r"(?m)^(\w+)=([^=]+)=", (ROOT / "deploy/debian/interpreter.txt").read_text()))
    licences = (release / "LICENSES.txt").read_text()
    assert dict(re.findall(r"(?m)^(\S+) +(\S+) +\S", licences.split("\n\n")[1])) == pins
    assert [name for name, version in pins.items() if f"\n==> {name}-{version}-" not in licences] == []
    assert pins["python"].rpartition(".")[0] == (ROOT / ".python-version").read_text().strip()
    contents = subprocess.check_output(["dpkg-deb", "--contents", package(release)], text=True)
    assert re.findall(r"/opt/rostra/lib/(\w+)\.so", contents) == ["libcrypto", "libexpat", "libmpdec", "libssl"]


def test_no_file_names_a_directory_of_the_build(release: Path, tmp_path: Path) -> None:
    subprocess.run(["dpkg-deb", "--raw-extract", package(release), tmp_path / "files"], check=True)
    patterns = (r"/tmp\.[[:alnum:]]{10}/", "/debian/rostra/", "mamba/pkgs", f"{re.escape(str(ROOT))}/")
    found = subprocess.run(["grep", "-rlE", "|".join(patterns), "files"], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert (found.stdout, found.returncode) == ("", 1)


def test_lintian_finds_no_unexplained_error(release: Path) -> None:
    subprocess.run(["lintian", "--fail-on", "error", package(release)], check=True)


@dataclass
class Cluster:
    server: Machine
    client: Machine
    session: str = ""
    """The session that holds the lock ``jobs/leader`` on the client."""

    def members(self) -> dict[str, list[str]]:
        """Returns the status, type and version of each node."""
        rows = [line.split() for line in self.server.run(ADMIN + "rostra members").splitlines()[1:]]
        return {row[0]: row[2:5] for row in rows}

    def take_lock(self) -> None:
        self.session = eventually(lambda: json.loads(self.client.run(CURL + "-X PUT localhost:8500/v1/session/create"))["ID"], 30)
        eventually(lambda: self.client.run(CURL + f"-X PUT -d mine localhost:8500/v1/kv/jobs/leader?acquire={self.session}") == "true", 60)

    def holder(self) -> str:
        return str(json.loads(self.server.run(CURL + "localhost:8500/v1/kv/jobs/leader"))[0].get("Session", ""))

    def assert_restart_keeps_lock(self, command: str, *units: str) -> None:
        before = [self.client.show("MainPID", unit) for unit in units]
        said = self.client.run(command)
        wait_until_serving(self.client, *units)
        assert not {self.client.show("MainPID", unit) for unit in units} & set(before), said
        eventually(lambda: self.members()["client"] == ["alive", "client", NEXT], 30)
        stopped, started = (int(self.client.show(f"Active{edge}TimestampMonotonic", units[0])) for edge in ("Exit", "Enter"))
        print(f"{units[0]} restarted in {(started - stopped) / 1e6:.1f} s")
        assert self.holder() == self.session
        assert self.server.run(DIG + "web.service.consul") == "10.0.0.2"


def assert_upgrade_restarts_nothing(machine: Machine, reason: str, *units: str) -> None:
    before = [machine.show("MainPID", unit) for unit in units]
    said = machine.run(UPGRADE)
    assert reason in said
    assert [machine.show("MainPID", unit) for unit in units] == before
    assert machine.run(f"head -1 {re.findall('file://(.+)', said)[0]}") == "# Upgrades"


def assert_reloads(machine: Machine, unit: str) -> None:
    process = machine.show("MainPID", unit)
    machine.run(f"test ! -e /bin/kill; systemctl reload {unit}")
    eventually(lambda: "configuration reloaded" in machine.run(f"journalctl -u {unit}"), 30)
    assert machine.show("MainPID", unit) == process


@partial(in_namespaces, prepare=debian)
def test_the_package_from_installation_to_purge(release: Path) -> None:
    directory = own_directory()
    shared = directory / "shared"
    shared.mkdir()
    shutil.copy(package(release), shared / "rostra.deb")
    make_next_version(shared)
    with booted(directory / "server", shared) as server, booted(directory / "client", shared) as client:
        cluster = Cluster(server, client)
        for scene in (
            an_installation_by_pip_is_not_overwritten,
            installing_needs_no_network_and_starts_nothing,
            the_program_is_compiled_and_ignores_other_packages,
            the_interpreter_needs_no_other_python_and_works_for_every_user,
            openssl_reads_the_settings_of_the_system,
            checks_trust_the_cas_of_the_system_and_inherit_only_the_variables_of_the_unit,
            a_new_cluster_gives_the_answers_of_the_tutorial,
            an_upgrade_does_not_restart_a_server,
            an_upgrade_and_a_restart_keep_the_lock_of_a_client,
            a_client_that_could_not_start_again_is_not_restarted,
            a_stopped_client_leaves_and_an_upgrade_does_not_start_it,
            the_same_holds_with_a_process_for_each_role,
            the_target_runs_five_services_with_a_full_gateway,
            removal_and_purge_keep_the_data,
        ):
            watch = Stopwatch()
            scene(cluster)
            print(f"{scene.__name__}: {watch.elapsed_s:.0f} s")


def make_next_version(shared: Path) -> None:
    script = f"""
        dpkg-deb --raw-extract rostra.deb next
        sed -i 's/^Version: .*/Version: {NEXT}/' next/DEBIAN/control
        sed -i 's/^VERSION = .*/VERSION = "{NEXT}"/' next/opt/rostra/lib/*/site-packages/rostra/version.py
        dpkg-deb -Znone --build next next.deb
    """
    subprocess.run(["sh", "-ec", script], cwd=shared, check=True)


def an_installation_by_pip_is_not_overwritten(cluster: Cluster) -> None:
    cluster.client.run("python3 -m venv --without-pip /opt/rostra")
    assert "Move it elsewhere" in cluster.client.run("dpkg --install rostra.deb", fails=True)
    cluster.client.run("mv /opt/rostra /opt/rostra.old")


def installing_needs_no_network_and_starts_nothing(cluster: Cluster) -> None:
    for machine in (cluster.server, cluster.client):
        assert machine.run("ip route; type -p pip pip3 cc || true") == ""
        machine.run("apt-get install --yes ./rostra.deb")
        assert (machine.show("ActiveState"), machine.show("UnitFileState")) == ("inactive", "disabled")
        assert machine.run("ls -A /etc/rostra.d; dpkg --verify rostra") == ""
        assert "_rostra" in machine.run(". /usr/share/bash-completion/completions/rostra; complete -p rostra")


def the_program_is_compiled_and_ignores_other_packages(cluster: Cluster) -> None:
    assert "Compiling" not in cluster.client.run(f"{PYTHON} -m compileall /opt/rostra/lib")
    said = cluster.client.run("""
        export PYTHONPATH=$(python3 -m site --user-site)
        mkdir -p $PYTHONPATH; echo 'raise SystemExit(1)' | tee $PYTHONPATH/{rostra,usercustomize}.py
        rostra version; /opt/rostra/bin/python -P -m rostra.cli version
        rm -r $PYTHONPATH
    """)
    assert VERSION in said


def the_interpreter_needs_no_other_python_and_works_for_every_user(cluster: Cluster) -> None:
    def as_nobody(command: str) -> str:
        return cluster.client.run(f"runuser -u nobody -- env {command}")

    assert "python" not in cluster.client.run("dpkg-query --show --showformat='${Depends}' rostra")
    assert cluster.client.run("find /opt/rostra ! -perm -o=r") == ""
    for locale in ("C", "C.UTF-8", "xx_XX.ISO-8859-1"):
        assert as_nobody(f"LC_ALL={locale} rostra version").startswith(f"rostra v{VERSION}")
    modules = cluster.client.run("ls /opt/rostra/lib/python*/lib-dynload | cut -d. -f1 | paste -sd,")
    mapped = as_nobody(f"""LD_BIND_NOW=1 {PYTHON} -c 'import {modules}; print(open("/proc/self/maps").read())'""")
    assert "/opt/rostra/lib/libssl.so" in mapped
    assert "/usr/lib/python" not in mapped
    zones = 'import time, zoneinfo; print(time.tzname[0], zoneinfo.ZoneInfo("Asia/Tokyo"))'
    assert as_nobody(f"TZ=Asia/Tokyo {PYTHON} -c '{zones}'") == "JST Asia/Tokyo"


def openssl_reads_the_settings_of_the_system(cluster: Cluster) -> None:
    suites = f"""{PYTHON} -c 'import ssl; print(*(each["name"] for each in ssl.create_default_context().get_ciphers()))'"""
    assert "TLS_AES_128_GCM_SHA256" in cluster.client.run(suites)
    limited = cluster.client.run(rf"""
        cp /etc/ssl/openssl.cnf /root
        printf '[openssl_init]\nssl_conf = a\n[a]\nsystem_default = b\n[b]\nCiphersuites = TLS_AES_256_GCM_SHA384\n' \
          >> /etc/ssl/openssl.cnf
        {suites}
        mv /root/openssl.cnf /etc/ssl
    """)
    assert re.findall(r"TLS_\w+", limited) == ["TLS_AES_256_GCM_SHA384"]


def checks_trust_the_cas_of_the_system_and_inherit_only_the_variables_of_the_unit(cluster: Cluster) -> None:
    machine = cluster.server

    def output_after_start(check: str) -> str:
        machine.run("systemctl stop rostra; rm -rf /var/lib/rostra; systemctl daemon-reload; systemctl start rostra")
        return str(eventually(lambda: json.loads(machine.run("curl -fsS localhost:8500/v1/agent/checks"))[check]["Output"], 60))

    machine.run(f"{START_HTTPS_SERVER}\necho '{STANDALONE}' > /etc/rostra.d/alone.hcl")
    inherited = output_after_start("env").splitlines()
    given = machine.run(f"tr '\\0' '\\n' < /proc/{machine.show('MainPID')}/environ").splitlines()
    assert "USER=rostra" in inherited
    assert set(inherited) - set(given) <= {"LC_CTYPE=C.UTF-8"}  # every Python sets it in the C locale
    assert not re.findall(r"(?m)^(?:LD_|PYTHON|SSL_|OPENSSL_|CONDA).*|.*/opt/rostra.*", "\n".join(inherited))

    assert "certificate" in output_after_start("https")
    machine.run("""
        cp /root/web.crt /etc/web.crt
        printf '[Service]\\nEnvironment=SSL_CERT_FILE=/etc/web.crt' |
          install -D -m 0644 /dev/stdin /run/systemd/system/rostra.service.d/ca.conf
    """)
    assert "200 ok" in output_after_start("https").lower()
    machine.run("rm -r /run/systemd/system/rostra.service.d; mv /etc/web.crt /usr/local/share/ca-certificates; update-ca-certificates")
    assert "200 ok" in output_after_start("https").lower()
    machine.run("systemctl stop rostra https; rm -r /var/lib/rostra /etc/rostra.d/alone.hcl")


def a_new_cluster_gives_the_answers_of_the_tutorial(cluster: Cluster) -> None:
    server, client = cluster.server, cluster.client
    link(server, client)
    server.run("""
        rostra init -servers 10.0.0.1 secrets
        install -m 0640 -g rostra secrets/cluster.json /etc/rostra-cluster.json
        sed 's/= 3/= 1/' /usr/share/rostra/secure-server.hcl > /etc/rostra.d/rostra.hcl
        # On a busy machine, a client's restart can take longer than the 5 s in which gossip detects a failure by default.
        echo 'gossip_lan { suspicion_mult = 30 }' > /etc/rostra.d/patient.hcl
        systemctl enable --now rostra
    """)
    client.run(r"""
        echo "invite = \"$(cat secrets/invite)\"" | install -D -m 0640 -g rostra /dev/stdin /etc/rostra.d/rostra.hcl
        systemctl enable --now rostra
        systemd-run python3 -m http.server 8080 --bind 127.0.0.1
    """)
    wait_until_serving(client, "rostra")
    assert cluster.members() == {name: ["alive", name, VERSION] for name in ("server", "client")}
    nodes = json.loads(client.run(CURL + "localhost:8500/v1/catalog/nodes"))
    assert {node["Node"]: node["Address"] for node in nodes} == {"server": "10.0.0.1", "client": "10.0.0.2"}
    assert client.run(DIG + "$(hostname).node.consul") == "10.0.0.2"
    definition = re.findall(r"(?s)file: web.hcl -->\n```hcl\n(.+?)```", (ROOT / "docs/tutorial.md").read_text())[0]
    assert client.run(f"{ADMIN}echo '{definition}' > web.hcl; rostra services register web.hcl") == "Registered service: web"
    eventually(lambda: client.run(DIG + "web.service.consul SRV") == "1 1 8080 client.node.dc1.consul.", 30)
    assert_reloads(client, "rostra")
    cluster.take_lock()


def an_upgrade_does_not_restart_a_server(cluster: Cluster) -> None:
    assert_upgrade_restarts_nothing(cluster.server, "this node is a server", "rostra")
    assert cluster.members()["server"] == ["alive", "server", VERSION]
    cluster.server.run("systemctl restart rostra")
    wait_until_serving(cluster.server, "rostra")
    assert cluster.members()["server"] == ["alive", "server", NEXT]


def an_upgrade_and_a_restart_keep_the_lock_of_a_client(cluster: Cluster) -> None:
    wait_until_serving(cluster.client, "rostra")
    cluster.assert_restart_keeps_lock("apt-get install --yes ./next.deb", "rostra")
    cluster.assert_restart_keeps_lock("systemctl restart rostra", "rostra")
    journal = cluster.client.run("journalctl -u rostra")
    assert journal.count("==> Starting rostra agent") == 3
    assert not re.findall("Traceback|Failed with result|rostra has changed", journal)


def a_client_that_could_not_start_again_is_not_restarted(cluster: Cluster) -> None:
    cluster.client.run("echo 'ports {' > /etc/rostra.d/broken.hcl")
    assert_upgrade_restarts_nothing(cluster.client, "broken.hcl", "rostra")
    cluster.client.run("rm /etc/rostra.d/broken.hcl; echo '{}' | install -m 0600 /dev/stdin /etc/rostra.d/private.json")
    assert_upgrade_restarts_nothing(cluster.client, "private.json", "rostra")
    cluster.client.run("rm /etc/rostra.d/private.json")


def a_stopped_client_leaves_and_an_upgrade_does_not_start_it(cluster: Cluster) -> None:
    assert cluster.holder() == cluster.session
    cluster.client.run("systemctl stop rostra")
    eventually(lambda: cluster.members()["client"][0] == "left" and cluster.holder() == "", 30)
    cluster.client.run(UPGRADE)
    assert cluster.client.show("ActiveState") == "inactive"


def the_same_holds_with_a_process_for_each_role(cluster: Cluster) -> None:
    cluster.client.run("systemctl mask rostra@consensus rostra@catalog")
    for machine, units in ((cluster.server, SERVER_ROLES), (cluster.client, CLIENT_ROLES)):
        machine.run(f"systemctl disable --now rostra; systemctl enable --now rostra-roles.target {' '.join(units)}")
        wait_until_serving(machine, *units)
    assert_reloads(cluster.client, "rostra@local")
    cluster.take_lock()
    assert_upgrade_restarts_nothing(cluster.server, "this node is a server", *SERVER_ROLES)
    cluster.assert_restart_keeps_lock(UPGRADE, *CLIENT_ROLES)


def the_target_runs_five_services_with_a_full_gateway(cluster):
    server = cluster.server
    server.run("echo 'full_gateway = true' | install -m 0644 /dev/stdin /etc/rostra.d/five.hcl")
    server.run("rostra validate /etc/rostra.d -- -data-dir /var/lib/rostra; systemctl restart rostra-roles.target")
    wait_until_serving(server, *(unit for unit in SERVER_ROLES if unit != "rostra@local"))
    eventually(lambda: server.show("ActiveState", "rostra@local") == "inactive", 30)
    assert [server.show(name, "rostra@local") for name in ("Result", "NRestarts")] == ["success", "0"]
    server.run(ADMIN + "rostra services register -name five")
    server.run("rm /etc/rostra.d/five.hcl; systemctl restart rostra-roles.target")
    wait_until_serving(server, *SERVER_ROLES)


def removal_and_purge_keep_the_data(cluster: Cluster) -> None:
    server = cluster.server
    server.run("apt-get remove --yes rostra; test ! -e /opt/rostra")
    assert {server.show("MainPID", unit) for unit in SERVER_ROLES} == {"0"}
    server.run("dpkg --purge rostra")
    assert server.run("find /etc/systemd -name 'rostra*' -type l") == ""
    server.run("test -s /etc/ssl/openssl.cnf; test -d /usr/share/zoneinfo/Asia")  # the package had links to them
    server.run("apt-get install --yes ./next.deb; systemctl start rostra")
    wait_until_serving(server, "rostra")
    assert server.run(ADMIN + "rostra kv get jobs/leader") == "mine"
