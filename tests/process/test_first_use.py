"""What a client agent has loaded while it is idle, what it loads at first use, and what it does if it cannot."""

import os
import re
import resource
import shutil
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

import rostra
from rostra.agent.compose.composition import LAZY_MODULES
from rostra.common.first_use import REPLACED
from tests.support.waiting import eventually

from .harness.defaults import SOON_S
from .harness.deployment import six_processes
from .harness.machines import Machine, Site, site_in
from .harness.program import Program
from .late_features import LATE_PATHS, endpoints_over_xds

pytestmark = pytest.mark.process

DOCS = Path(__file__).parents[2] / "docs"
START = """
import signal, sys
signal.signal(signal.SIGWINCH, lambda *_: print("modules:", *sys.modules, flush=True))
from rostra.cli.entry import main
sys.exit(main())
"""
ROLES = ("gossip", "consensus", "catalog", "local", "dns", "gateway")
OF_SERVERS = (
    "rostra.catalog", "rostra.consensus", "rostra.common.backup", "rostra.common.role_clients.consensus", "rostra.v1.consensus_pb2_grpc",
    "rostra.v1.raft_pb2_grpc", "rostra.agent.admission.handler", "rostra.agent.admission.port", "rostra.agent.admission.from_backup",
    "rostra.agent.listeners.member_check", "rostra.agent.replica", "jwt",
)  # fmt: skip
AT_FIRST_USE = LAZY_MODULES
NOT_NEEDED = (
    "rostra.gateway.console", "rostra.envoy", "rostra.client", "rostra.cli.commands", "rostra.testing", "rich", "dns", "yaml", "botocore",
    "opentelemetry", "h2", "html", "http.client", "http.server", "urllib.request", "wsgiref", "tempfile", "logging.handlers",
)  # fmt: skip
FOR_LINKS = ("rostra.agent.admission.link_dialler", "rostra.catalog.links.channel", "rostra.catalog.federation.link_route")
"""A link arrives through the log, where no caller could receive a failed import."""
ONLY_FOR_TLS = ("cryptography", "email")
MAY_NEED_RESTART = {
    "client": (
        "/ui", "/v1/console", "/v1/kv-history", "/v1/acl", "/v1/internal/acl", "/v1/links", "/v1/operator", "/v1/snapshot",
        "/v1/openapi.json", "/v1/openapi.html",
    ),
    "server": ("/ui", "/v1/snapshot"),
}  # fmt: skip
"""The routes that may fail between an installation and the restart. All others must keep working."""


def installed_in(directory: Path) -> Program:
    """An installation whose ``version.py`` a test may replace. All else in it is linked."""
    (directory / "rostra").mkdir(parents=True)
    for root in dict.fromkeys(rostra.__path__):
        for entry in Path(root).iterdir():
            target = directory / "rostra" / entry.name
            if entry.name != "__pycache__" and not target.exists():
                (shutil.copy if entry.name == "version.py" else os.symlink)(entry, target)
    return Program([sys.executable, "-c", START], {"PYTHONPATH": str(directory)})


def loaded(machine: Machine, *packages: str) -> set[str]:
    """Those of the packages or modules that the agent has imported."""
    return loaded_in(machine.processes[-1], *packages)


def loaded_in(process, *packages):
    before = len(process.lines)
    process.send(signal.SIGWINCH)
    line = eventually(lambda: next((each for each in process.lines[before:] if each.startswith("modules:")), ""), SOON_S)
    return set(line.split()).intersection(packages)


def unexpected_failures(machine: Machine) -> list[str]:
    """The GET routes that ask for a restart, but are not in ``MAY_NEED_RESTART`` under the machine's name."""
    named = (*MAY_NEED_RESTART[machine.name], "/v1/agent/monitor")  # its response has no end
    paths = [re.sub("{.*?}", "a", path) for path in re.findall(r"(?m)^\| `GET (/v1/[^`]+)`", (DOCS / "reference/http.md").read_text())]
    assert "/v1/kv/a" in paths
    return [path for path in paths if not path.startswith(named) and REPLACED in machine.api.get(path).text]


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with site_in(tmp_path, "-ui") as site:
        yield site


def test_a_plain_client_loads_neither_servers_nor_what_it_has_not_used(site: Site) -> None:
    server = site.machine("server").start("-server", "-bootstrap")
    site.program = installed_in(site.directory / "installed")
    client = site.machine("client").start(f"-retry-join={server.host}:{site.ports.serf_lan}", "-retry-interval=1s").serves()
    assert not loaded(client, *OF_SERVERS, *AT_FIRST_USE, *NOT_NEEDED, *ONLY_FOR_TLS)


@pytest.mark.ci
def test_a_separate_service_loads_no_other_service(tmp_path):
    """A field of a struct that names a lazily imported class would load it in every process."""
    node = six_processes(tmp_path)
    node.program = installed_in(tmp_path / "installed")
    packages = {f"rostra.{role}.role" for role in ROLES} | {"rostra.consensus.raft.role", "rostra.views.hub"}
    try:
        node.start()
        found = {role: loaded_in(node.running[role], *packages, "google.protobuf.internal.python_message") for role in ROLES}
    finally:
        node.stop()
    assert found == {
        "gossip": {"rostra.gossip.role"},
        "consensus": {"rostra.consensus.raft.role"},
        "catalog": {"rostra.catalog.role"},
        "local": {"rostra.local.role", "rostra.views.hub"},
        "dns": {"rostra.dns.role", "rostra.views.hub"},
        "gateway": {"rostra.gateway.role", "rostra.dns.role", "rostra.views.hub"},
    }


def test_an_admitted_client_loads_the_rest_at_first_use_and_survives_if_it_cannot(site: Site) -> None:
    site.program = installed_in(site.directory / "installed")
    server = site.first("server")
    client = site.machine("client").start(f"-invite={server.invite()}").serves()
    assert not loaded(client, *OF_SERVERS, *AT_FIRST_USE, *NOT_NEEDED)
    assert loaded(server, *FOR_LINKS) == set(FOR_LINKS)

    pid = client.processes[-1].pid
    assert client.api.get("/v1/kv/serves").is_success  # this connection stays open
    limits = resource.prlimit(pid, resource.RLIMIT_NOFILE, (1, resource.prlimit(pid, resource.RLIMIT_NOFILE)[1]))
    assert client.api.get("/v1/agent/metrics?format=prometheus").is_success  # it loads nothing
    response = client.api.get("/v1/acl/tokens")
    assert response.is_server_error
    assert "Too many open files" in response.text
    resource.prlimit(pid, resource.RLIMIT_NOFILE, limits)

    version = site.directory / "installed" / "rostra" / "version.py"
    old = version.rename(version.with_suffix(".old"))
    version.write_text(old.read_text() + "# another one\n")
    for path in ("/ui/", "/v1/console/services", "/v1/operator/secrets"):
        response = client.api.get(path)
        assert response.is_server_error
        assert REPLACED in response.text
    assert unexpected_failures(client) == []
    assert unexpected_failures(server) == []
    assert "Restart the agent." in client.run("status").stdout
    with pytest.raises(grpc.RpcError, match=REPLACED):
        endpoints_over_xds(site, client)
    client.serves()
    check = {"Name": "port", "TCP": f"{client.host}:{site.ports.http}", "Interval": "1s"}
    assert client.api.put("/v1/agent/check/register", check).is_success
    old.replace(version)

    assert {path: client.api.get(path).status_code for path in LATE_PATHS} == dict.fromkeys(LATE_PATHS, 200)
    assert endpoints_over_xds(site, client).resources
    assert loaded(client, *AT_FIRST_USE) == set(AT_FIRST_USE)
