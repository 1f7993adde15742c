"""Reads, watches and writes between this version and the last release, also across datacenters."""

from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

from rostra.v1.catalog_pb2 import ListServiceInstancesRequest, WatchServiceInstancesRequest
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub
from tests.process.harness.fleet import AGENTS, Fleet
from tests.process.harness.http import index_of
from tests.support.waiting import eventually

from ..long_lists import LIMIT_S
from .previous import LAST, NoHistory, commit_of, prepared_version

pytestmark = [pytest.mark.process, pytest.mark.timeout(240)]


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    """The datacenter ``new`` has a server of this version and a released client agent, and ``old`` the reverse."""
    try:
        released = prepared_version(commit_of(LAST))
    except NoHistory as error:
        pytest.skip(str(error))
    directory = tmp_path_factory.mktemp("watches")
    new = Fleet(directory, AGENTS, block=228, servers=1, datacenter="new", flags=["-hcl=translate_wan_addrs = true"])
    old = Fleet(directory, AGENTS, block=229, servers=1, datacenter="old")
    new.add_client("old-client").program = old.servers[0].program = released
    old.add_client("new-client")
    with new.running(), old.running():
        new.servers[0].cli("join", "-wan", f"{old.servers[0].address}:{old.ports.serf_wan}")
        eventually(lambda: old.nodes["new-client"].api.get("/v1/catalog/nodes?dc=new").status_code == 200, LIMIT_S)
        eventually(lambda: all(each.api.get("/v1/catalog/nodes?dc=old").status_code == 200 for each in new.nodes.values()), LIMIT_S)
        yield new.nodes | old.nodes


@pytest.mark.parametrize("datacenter", ["new", "old"])
@pytest.mark.parametrize("agent", ["new-client", "old-client", "new-s1"])
def test_watches_and_blocking_reads_return_the_list_of_the_catalog(nodes, agent, datacenter):
    def register(node):
        records = {"Service": {"Service": agent, "Meta": {"a": "b"}}, "Check": {"Name": "up", "Output": "fine", "Notes": "a note"}}
        nodes[f"{datacenter}-s1"].api.register(f"{node}-{agent}", "127.0.0.33", TaggedAddresses={"wan": "127.0.0.34"}, **records)

    fields = {"header": {"datacenter": datacenter}, "service": agent}
    options = {"filter": f"Node.Datacenter == {datacenter}"}
    with grpc.insecure_channel(nodes[agent].grpc_address) as channel:
        stub = CatalogServiceStub(channel)
        watch = stub.WatchServiceInstances(WatchServiceInstancesRequest(**fields, options=options), timeout=LIMIT_S)
        watched = next(watch)
        assert not watched.instances
        for count, node in enumerate(("B", "a"), 1):
            request = ListServiceInstancesRequest(**fields, options={**options, "wait_index": watched.meta.index})
            blocked = stub.ListServiceInstances.future(request, timeout=LIMIT_S)
            register(node)
            watched, plain = next(watch), stub.ListServiceInstances(ListServiceInstancesRequest(**fields), timeout=LIMIT_S)
            assert len(plain.instances) == count
            assert watched.instances == blocked.result().instances == plain.instances
            assert watched.meta.index == blocked.result().meta.index == plain.meta.index


@pytest.mark.parametrize("datacenter", ["new", "old"])
@pytest.mark.parametrize("agent", ["new-client", "old-client"])
def test_a_write_is_read_and_wakes_a_blocking_query(nodes, agent, datacenter):
    api, path = nodes[agent].api, f"/v1/kv/{agent}?dc={datacenter}"
    assert api.put(f"{path}&flags=1").json() is True
    first = api.get(path)
    with ThreadPoolExecutor() as pool:
        blocked = pool.submit(api.get, f"{path}&index={index_of(first)}", within_s=LIMIT_S)
        assert api.put(f"{path}&flags=2").json() is True
        assert [response.json()[0]["Flags"] for response in (first, blocked.result(), api.get(f"{path}&consistent"))] == [1, 2, 2]
    assert "not using a catalog" not in nodes[agent].output
