"""grpc-go and grpc-java dial ``xds:///web``, in the scenes of tests/process/xds. Both validate each resource strictly."""

import re
import subprocess
from pathlib import Path

import grpc
import pytest

from tests.interop.sdks import toolchains
from tests.interop.sdks.layouts import DNS_TOKEN, LAYOUTS
from tests.process.pages.page import blocks
from tests.process.tls.pki import Pki
from tests.process.xds import scenes
from tests.process.xds.backends import Backend
from tests.process.xds.conftest import Caller

from .clusters import secure_cluster

pytestmark = [pytest.mark.process, pytest.mark.interop, pytest.mark.timeout(1200)]

HERE = Path(__file__).parent
GUIDE = HERE.parents[3] / "docs/guides/use/xds.md"


@pytest.fixture(params=["go", "java"])
def language(request):
    return request.param


@pytest.fixture
def caller_command(language):
    if language == "go":
        return ["env", "GRPC_GO_LOG_SEVERITY_LEVEL=warning", toolchains.go_program(HERE / "caller_go")]
    return toolchains.java("-jar", toolchains.maven_project(HERE / "caller_java") / "target/caller.jar")


@pytest.fixture(scope="module", params=["agent", "five-processes", "replica"])
def layout(request, tmp_path_factory):
    """xDS uses the DNS token of the process that the client connects to, so a replica needs its own."""
    with LAYOUTS[request.param](tmp_path_factory.mktemp("layout"), DNS_TOKEN) as deployment:
        yield deployment


@pytest.fixture
def node(layout):
    """The shared deployment, without instances. The clients must reject none of its responses."""
    yield layout
    for name in "abc":
        layout.api.deregister(f"node-{name}")
    assert scenes.figure(layout, "rostra_xds_refusals_total") == 0, layout.output


one_agent = pytest.mark.parametrize("layout", ["agent"], indirect=True)


def test_no_call_fails_while_instances_fail_drain_leave_and_are_registered_with_bad_data(node, dial, backends):
    scenes.instances_fail_drain_and_leave(node, dial, backends)


def test_no_call_fails_while_a_zone_drains_and_returns(node, dial, backends):
    scenes.a_zone_drains_and_returns(node, dial, backends)


@one_agent
def test_weights_share_the_calls_and_the_local_zone_comes_first(node, dial, backends):
    scenes.weights_and_zones_apply(node, dial, backends)


@one_agent
def test_every_instance_responds_under_each_of_its_names(node, dial, backends):
    scenes.each_name_resolves(node, dial, backends)


@one_agent
def test_an_invalid_name_fails_and_an_unknown_one_until_it_exists(node, dial, backends, language):
    """For an invalid name, two errors race in Go. They share only their prefix."""
    unknown = {"go": "no targets to pick from", "java": "No usable endpoint"}[language]
    invalid = {"go": "name resolver error", "java": "Failed to find virtual host"}[language]
    scenes.unknown_names_fail_immediately(node, dial, backends, unknown=unknown, invalid=invalid)


@one_agent
def test_a_call_in_flight_completes_after_its_instance_has_left(node, dial, backends):
    scenes.a_call_outlives_its_instance(node, dial, backends)


def test_a_restart_of_the_agent_fails_no_call(start_durable, dial, backends):
    scenes.the_agent_restarts(start_durable, dial, backends)


def test_clients_fall_back_from_an_agent_without_servers(agent, start_dev, dial, backends, tmp_path, request):
    scenes.clients_fall_back_to_the_next_agent(agent, start_dev, dial, backends, tmp_path, request)


def test_the_agents_dns_token_decides_what_is_found(start_dev, dial, backends, language):
    """Both clients ignore the agent's reason, and fail after 15 s."""
    denied = {"go": "no targets to pick from", "java": "Timed out waiting for resource db"}[language]
    scenes.the_dns_token_decides(start_dev, dial, backends, denied=denied)


@pytest.mark.parametrize("language", ["go"])  # grpc-java cannot present a certificate to the agent
def test_client_and_agent_verify_each_others_certificates(start_dev, dial, backends, tmp_path):
    scenes.both_sides_verify_certificates(start_dev, dial, backends, tmp_path)


@one_agent
def test_a_service_needs_a_certificate_for_the_name_that_is_dialed(node, dial, tmp_path, monkeypatch, request):
    pki = Pki(tmp_path)
    certificate, key = pki.make("server", "-additional-dnsname=web")
    backend = Backend("a", grpc.ssl_server_credentials([(key.read_bytes(), certificate.read_bytes())]))
    request.addfinalizer(backend.stop)
    scenes.register(node, backend)
    monkeypatch.setenv("BACKEND_CA_FILE", str(pki.ca_file))
    caller = dial(node)
    assert caller.do("wait", "web") == "a"
    (error,) = caller.do("call", "web.service.consul", 1)["errors"]
    assert error.startswith("UNAVAILABLE")


def trusting(ca_file, command, directory):
    """Creates a trust store with the command of the reference. Returns the JVM's ``command`` with the options of its next line."""
    (block,) = (block for block in blocks(GUIDE) if block.text.startswith("keytool"))
    keytool, example = block.text.splitlines()
    subprocess.run(["env", f"CONSUL_CACERT={ca_file}", "sh", "-c", keytool], cwd=directory, check=True)
    java, *arguments = command
    return ["env", "-C", directory, java, *re.findall(r"-D\S+", example), *arguments]


@pytest.mark.parametrize("kind", ["agent", "five-processes", "replica"])
def test_a_client_finds_services_in_a_secure_cluster_with_tls(kind, language, caller_command, backends, tmp_path, request):
    with secure_cluster(tmp_path, kind) as cluster:
        scenes.register(cluster.server, backends[0])
        ca_file = cluster.grant("shop")["CONSUL_CACERT"]
        bootstrap = cluster.entry.cli("xds", "bootstrap", f"-grpc-addr={cluster.entry.grpc}", f"-ca-file={ca_file}")
        caller = Caller(bootstrap, trusting(ca_file, caller_command, tmp_path) if language == "java" else caller_command)
        request.addfinalizer(caller.stop)
        assert caller.do("wait", "web") == "a"


@pytest.mark.parametrize("language", ["java"])
def test_java_ignores_the_files_in_the_bootstrap_configuration(start_dev, caller_command, backends, tmp_path, request):
    """The reference lists both limits. Remove them there when this test fails with a newer grpc-java."""
    pki = Pki(tmp_path / "pki")
    agent = start_dev(pki.block("grpc", more="verify_incoming = true"))
    scenes.register(agent, backends[0])
    certificate, key = pki.make("client")
    files = f"-ca-file={pki.ca_file}", f"-client-cert={certificate}", f"-client-key={key}"
    bootstrap = agent.cli("xds", "bootstrap", f"-grpc-addr={agent.grpc_address}", *files)

    def error_of(command):
        caller = Caller(bootstrap, command)
        request.addfinalizer(caller.stop)
        (error,) = caller.do("call", "web", 1)["errors"]
        return error

    unknown_ca = "unable to find valid certification path"
    assert unknown_ca in error_of(caller_command)
    without_certificate = error_of(trusting(pki.ca_file, caller_command, tmp_path))
    assert without_certificate.startswith("UNAVAILABLE: Error retrieving LDS resource")
    assert unknown_ca not in without_certificate
