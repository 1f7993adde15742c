"""Stores and checks lists that exceed one gRPC message."""

from contextlib import contextmanager

import grpc
import pytest

from rostra.v1 import catalog_pb2 as catalog
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub
from rostra.v1.queries_pb2 import ExecuteQueryRequest
from rostra.v1.queries_pb2_grpc import QueryServiceStub

LIMIT_S = 60.0
OUTPUT = "x" * 4096
"""The longest output of an HTTP check."""


def add_instances(agent, first, end):
    for start in range(first, end, 50):
        operations = []
        for name in (f"wide-{number:04}" for number in range(start, min(start + 50, end))):
            check = {"Node": "wide", "CheckID": name, "Name": "up", "ServiceID": name, "Status": "passing", "Output": OUTPUT}
            operations.append({"Service": {"Verb": "set", "Node": "wide", "Service": {"ID": name, "Service": "wide", "Port": 80}}})
            operations.append({"Check": {"Verb": "set", "Check": check}})
        assert agent.api.put("/v1/txn", operations).status_code == 200


@contextmanager
def wide_node(agent):
    agent.api.register("wide", "127.0.0.33")
    try:
        yield
    finally:
        agent.api.put("/v1/catalog/deregister", {"Node": "wide"})


def all_pages(method, request, field):
    request.paged, found = True, []
    while True:
        page = method(request, timeout=LIMIT_S)
        found += getattr(page, field)
        if not page.next:
            return found
        request.after = page.next


def next_list(messages):
    found = []
    for message in messages:
        found += message.instances
        if not message.more:
            break
    return found


def check_long_lists(holder, asked, datacenter=""):
    """Stores instances at the agent ``holder``, and reads them at the gRPC port of ``asked``."""
    with wide_node(holder), grpc.insecure_channel(asked.grpc_address) as channel:
        stub, header = CatalogServiceStub(channel), {"datacenter": datacenter}

        def request(**fields):
            return catalog.ListServiceInstancesRequest(header=header, service="wide", **fields)

        def watch(**fields):
            return stub.WatchServiceInstances(
                catalog.WatchServiceInstancesRequest(header=header, service="wide", **fields), timeout=LIMIT_S
            )

        for first, end in ((0, 260), (260, 960)):  # the second list has almost 4 MiB
            add_instances(holder, first, end)
            whole, watched = stub.ListServiceInstances(request(), timeout=LIMIT_S), next(watch())
            assert (len(whole.instances), whole.next, watched.more) == (end, "", False)
            assert whole.instances == watched.instances

        add_instances(holder, 960, 1050)
        for call, way_out in (
            (lambda: stub.ListServiceInstances(request(), timeout=LIMIT_S), "paged"),
            (lambda: next(watch()), "in_parts"),
        ):
            with pytest.raises(grpc.RpcError, match=f'exceeds the limit of 4 MiB: set .?"{way_out}') as refused:
                call()
            assert refused.value.code() is grpc.StatusCode.UNIMPLEMENTED
        names = [f"wide-{number:04}" for number in range(1050)]
        instances = all_pages(stub.ListServiceInstances, request(), "instances")
        assert [(each.service.id, each.checks[0].output) for each in instances] == [(name, OUTPUT) for name in names]
        assert len(stub.ListServiceInstances(request(without_check_outputs=True), timeout=LIMIT_S).instances) == 1050
        for method, of_checks in (
            (stub.ListChecks, catalog.ListChecksRequest(header=header, service="wide")),
            (stub.ListNodeServices, catalog.ListNodeServicesRequest(header=header, node="wide")),
        ):
            assert [check.check_id for check in all_pages(method, of_checks, "checks")] == names

        query = ExecuteQueryRequest(header=header, forwarded={"service": {"service": "wide"}})
        assert all_pages(QueryServiceStub(channel).ExecuteQuery, query, "instances") == instances

        messages = watch(in_parts=True)
        assert next_list(messages) == instances
        add_instances(holder, 1050, 1051)
        assert len(next_list(messages)) == 1051
        messages.cancel()
