"""Prepared queries with real datacenters: one without the service, one that hangs or is gone, one that has it."""

import signal

import grpc
import pytest

from rostra.v1 import queries_pb2, queries_pb2_grpc
from tests.support.waiting import eventually

from .conftest import Start
from .harness.deployment import TRUSTING

pytestmark = [pytest.mark.process, pytest.mark.timeout(120)]

LIMIT_S = 20.0


def test_a_query_goes_past_a_datacenter_that_hangs_and_one_that_is_gone(start_dev: Start) -> None:
    here, hangs, gone, far = (start_dev(f"-datacenter={name}", TRUSTING, node=f"node-{name}") for name in ("dc1", "hangs", "gone", "far"))
    for other in (hangs, gone, far):
        assert here.api.put(f"/v1/agent/join/{other.address}:{other.ports.serf_wan}?wan=1").status_code == 200
    eventually(lambda: len(here.api.get("/v1/catalog/datacenters").json()) == 4, 30.0, "all know each other")
    far.api.register("web-1", "10.3.0.1", Service={"Service": "web", "Port": 80, "Tags": ["v1"]})
    with grpc.insecure_channel(here.grpc_address) as channel:
        queries = queries_pb2_grpc.QueryServiceStub(channel)

        def create(name: str, *datacenters: str, tag: str = "v1") -> None:
            service = queries_pb2.ServiceQuery(service="web", tags=[tag], failover={"datacenters": datacenters})
            queries.CreateQuery(queries_pb2.CreateQueryRequest(query={"name": name, "service": service}), timeout=LIMIT_S)

        def execute(name: str) -> tuple[list[str], str, int]:
            found = queries.ExecuteQuery(queries_pb2.ExecuteQueryRequest(query=name), timeout=LIMIT_S)
            names = [instance.node.name for instance in found.instances]
            return names, found.datacenter, found.failovers

        create("past-hangs", "hangs", "far")
        create("past-gone", "gone", "far")
        create("nowhere", "hangs", tag="v2")
        assert execute("past-hangs") == (["web-1"], "far", 2)

        gone.kill()
        assert execute("past-gone")[:2] == (["web-1"], "far")
        hangs.only.send(signal.SIGSTOP)
        try:
            assert execute("past-hangs") == (["web-1"], "far", 2)
            response = here.api.get("/v1/query/past-hangs/execute").json()
            assert [response["Datacenter"], *(node["Node"]["Node"] for node in response["Nodes"])] == ["far", "web-1"]
            assert here.dns.addresses("past-hangs.query.consul") == ["10.3.0.1"]
            assert "web-1.node.far.consul" in here.dns.ask("past-hangs.query.consul", "SRV").to_text()
            assert execute("nowhere")[:2] == ([], "dc1"), "asked or not: gossip may have noticed by now"
        finally:
            hangs.only.send(signal.SIGCONT)
