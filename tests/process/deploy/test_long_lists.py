"""Pages and parts of gRPC lists where agents or programs of version 0.4 take part."""

import subprocess
import sys
from pathlib import Path

import grpc
import pytest

from rostra.v1 import catalog_pb2 as catalog
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub
from tests.process.harness.fleet import AGENTS, Fleet
from tests.support.waiting import eventually

from ..long_lists import LIMIT_S, add_instances, check_long_lists, wide_node
from .previous import SHARED, NoHistory, commit_of, prepared_version

pytestmark = [pytest.mark.process, pytest.mark.timeout(240)]


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    """The datacenter ``new`` has a server of this version and a released client agent, and ``old`` the reverse."""
    try:
        released = prepared_version(commit_of("0.4.0"))
    except NoHistory as error:
        pytest.skip(str(error))
    directory = tmp_path_factory.mktemp("lists")
    new = Fleet(directory, AGENTS, block=226, servers=1, datacenter="new")
    old = Fleet(directory, AGENTS, block=227, servers=1, datacenter="old")
    new.add_client("old-client").program = old.servers[0].program = released
    old.add_client("new-client")
    with new.running(), old.running():
        new.servers[0].cli("join", "-wan", f"{old.servers[0].address}:{old.ports.serf_wan}")
        eventually(lambda: old.servers[0].api.get("/v1/catalog/nodes?dc=new").status_code == 200, LIMIT_S)
        yield new.nodes | old.nodes


def test_released_agents_pass_on_pages_and_parts(nodes):
    check_long_lists(nodes["new-s1"], nodes["old-client"])
    check_long_lists(nodes["new-s1"], nodes["new-client"], "new")


def test_released_stubs_get_the_same_lists_from_both_versions(nodes):
    def printed(server):
        with wide_node(server):
            add_instances(server, 0, 100)  # more than a page
            command = [sys.executable, "-P", Path(__file__).with_name("lists_program.py"), server.grpc_address]
            return subprocess.check_output(command, env=nodes["old-s1"].program.environment, text=True, timeout=LIMIT_S).splitlines()

    old, new = printed(nodes["old-s1"]), printed(nodes["new-s1"])
    assert Path(new[0]).is_relative_to(SHARED)
    assert new.count("instances {") == 200
    assert new == old


def test_a_released_server_answers_a_request_for_pages_with_all_or_an_error(nodes):
    server, client = nodes["old-s1"], nodes["new-client"]
    with wide_node(server), grpc.insecure_channel(client.grpc_address) as channel:
        stub = CatalogServiceStub(channel)
        add_instances(server, 0, 100)
        for after in ("", '["instances/wide",["wide","wide-0030"]]'):
            page = stub.ListServiceInstances(catalog.ListServiceInstancesRequest(service="wide", paged=True, after=after), timeout=LIMIT_S)
            assert (len(page.instances), page.next) == (100, "")
        blocking = catalog.ListServiceInstancesRequest(service="wide", paged=True, options={"wait_index": 1})
        assert not stub.ListServiceInstances(blocking, timeout=LIMIT_S).next, "the server could not continue the list"
        part = next(stub.WatchServiceInstances(catalog.WatchServiceInstancesRequest(service="wide", in_parts=True), timeout=LIMIT_S))
        assert (len(part.instances), part.more) == (100, False)

        client.api.ask("POST", "/v1/query", {"Name": "wide", "Service": {"Service": "wide"}}).raise_for_status()
        assert [each["Name"] for each in client.api.get("/v1/query").json()] == ["wide"]
        assert [each["Name"] for each in client.api.get("/v1/internal/ui/services").json()] == ["consul", "wide"]
        eventually(lambda: "old-s1" in [each["Node"] for each in client.api.get("/v1/coordinate/nodes").json()], LIMIT_S)

        add_instances(server, 100, 260)
        with pytest.raises(grpc.RpcError, match="UNIMPLEMENTED"):
            stub.ListServiceInstances(catalog.ListServiceInstancesRequest(service="wide", paged=True), timeout=LIMIT_S)
