"""The tables of files and ports in the manual have everything that real agents write and open."""

import re
from collections.abc import Iterator
from dataclasses import asdict
from fnmatch import fnmatch
from pathlib import Path

import psutil
import pytest

from tests.process.harness.defaults import SOON_S
from tests.process.harness.deployment import ROLES
from tests.process.harness.machines import Machine, Site, site_in
from tests.support.waiting import eventually

ROOT = Path(__file__).parents[3]
FILES = ROOT / "docs/reference/agent-lifecycle.md"
PORTS = ROOT / "docs/guides/operate/requirements.md"
OF_RARE_CASES = {"catalog-has-acl", "consensus.before-etcd/", "taken-from-consul.json", "consul-before/"}
"""Files that these agents do not write."""


def rows(page: Path, heading: str) -> list[list[str]]:
    section = page.read_text().split(f"## {heading}\n")[1].split("\n#")[0]
    return [[cell.strip() for cell in line.split("|")[1:-1]] for line in section.splitlines() if line.startswith("|")][2:]


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    """A secure cluster: a server with a process for each role, and a client with two DNS workers."""
    with site_in(tmp_path_factory.mktemp("site"), "-hcl=acl { enable_token_persistence = true }") as site:
        server = site.first("server", roles=ROLES)
        client = site.machine("client").start(f"-invite={server.invite()}", "-hcl=dns_config { workers = 2 }").serves()
        assert client.api.put("/v1/agent/service/register", {"Name": "web", "Check": {"TTL": "1h"}}).is_success
        assert client.api.put("/v1/agent/token/default", {"Token": site.token}).is_success
        yield site


def test_the_table_of_files(site: Site) -> None:
    headings = ("All agents", "Servers", "Secure clusters")
    listed = {name for heading in headings for row in rows(FILES, heading) for name in re.findall("`(.+?)`", row[0])}

    def agrees() -> bool:
        files = {str(path.relative_to(each.data)) for each in site.machines for path in each.data.rglob("*") if not path.is_dir()}
        pairs = [(file, name) for file in files for name in listed if fnmatch(file, f"{name}*" if name.endswith("/") else name)]
        assert files - {file for file, _ in pairs} == set()
        assert listed - {name for _, name in pairs} == OF_RARE_CASES
        return True

    eventually(agrees, SOON_S)


def test_the_table_of_ports(site: Site) -> None:
    keys = {port: key for key, port in asdict(site.ports).items()} | {site.admission_port: "admission"}

    def opened(machine: Machine) -> set[tuple[str, str]]:
        sockets = [each for process in machine.processes for each in psutil.Process(process.pid).net_connections() if not each.raddr]
        protocols = {psutil.CONN_LISTEN: "TCP", psutil.CONN_NONE: "UDP"}
        return {(keys.get(each.laddr.port, str(each.laddr)), protocols[each.status]) for each in sockets if each.status in protocols}

    listed = {
        (key, protocol): purpose
        for _, protocols, _, purpose, names in rows(PORTS, "Required ports")
        for key in re.findall(r"`ports\.(\w+)`", names)
        for protocol in protocols.split(", ")
        if "off by default" not in purpose
    }
    server, client = site.machines
    assert opened(server) == set(listed)
    assert opened(client) == {port for port, purpose in listed.items() if "servers" not in purpose}
