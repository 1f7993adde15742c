"""The rate limits, on a clock that the test moves."""

import contextlib
from types import SimpleNamespace

import grpc
import pytest
from prometheus_client import REGISTRY

from rostra.common.listener.forward import SERVICES
from rostra.common.listener.rate_limited_methods import OPERATIONS, WRITE_STREAM, admit_write, with_rates
from rostra.common.listener.rates import Operation, Rates, RateSettings
from rostra.common.listener.who_may_call import SERVICES_BY_ROLE
from rostra.common.rpc.caller import CLIENT_KEY, take_token
from rostra.common.rpc.handlers import Handlers
from rostra.errors import Busy
from rostra.v1.catalog_stream_pb2 import Write


class Limited:
    def __init__(self, **settings) -> None:
        self.now = 0.0
        self.rates = Rates(lambda: self.now)
        self.rates.configure(RateSettings(**settings))

    def passing(self, operation: Operation, *, own: bool = True) -> int:
        """How many of 100 requests pass."""
        passed = 0
        for _ in range(100):
            with contextlib.suppress(Busy):
                self.rates.admit(operation, is_direct_client=own)
                passed += 1
        return passed


@pytest.mark.parametrize("settings", [{}, {"rpc_rate": 0}, {"read_rate": 5}, {"mode": "enforcing"}])
def test_without_a_rate_or_a_mode_the_limits_are_off(settings) -> None:
    assert not Limited(**settings).rates.is_on


def test_the_agents_rate_allows_its_burst_and_then_its_rate_to_its_own_clients() -> None:
    limited = Limited(rpc_rate=20, rpc_max_burst=30)
    assert limited.passing(Operation.READ) == 30
    assert limited.passing(Operation.OPERATOR) == 0
    assert limited.passing(Operation.WRITE, own=False) == 100
    limited.now += 0.5
    assert limited.passing(Operation.WRITE) == 10
    limited.now += 3600
    assert limited.passing(Operation.WRITE) == 30


def test_a_server_counts_reads_and_writes_apart_and_never_operators() -> None:
    limited = Limited(mode="enforcing", read_rate=7, write_rate=0.5)
    order = (Operation.WRITE, Operation.STALE_READ, Operation.READ, Operation.OPERATOR)
    assert [limited.passing(operation, own=False) for operation in order] == [1, 7, 0, 100]


def test_permissive_limits_only_count_and_warn_once(caplog: pytest.LogCaptureFixture) -> None:
    limited = Limited(mode="permissive", write_rate=10)
    metric = ("rostra_rate_limit_exceeded_total", {"limit": "write_rate", "mode": "permissive"})
    before = REGISTRY.get_sample_value(*metric)
    assert limited.passing(Operation.WRITE) == 100
    assert REGISTRY.get_sample_value(*metric) - before == 90
    assert caplog.messages == ["requests exceed a rate limit"]


def test_a_reload_refills_only_the_limits_that_it_changes() -> None:
    limited = Limited(mode="enforcing", read_rate=5, write_rate=5)
    assert (limited.passing(Operation.READ), limited.passing(Operation.WRITE)) == (5, 5)
    limited.rates.configure(RateSettings(mode="enforcing", read_rate=5, write_rate=8))
    assert (limited.passing(Operation.READ), limited.passing(Operation.WRITE)) == (0, 8)


def test_each_method_of_the_catalog_counts_or_is_free_on_purpose() -> None:
    paths = {f"/rostra.v1.{service}/{method.name}" for service in SERVICES_BY_ROLE["catalog"] for method in SERVICES[service].methods}
    assert OPERATIONS.keys() <= paths
    assert {path.rpartition("/")[2] for path in paths - {*OPERATIONS, WRITE_STREAM}} == {
        "SendHeartbeat",
        "ReportReplica",
        *("RenewSession", "RenewSessions", "RegisterProgram"),  # keep locks and registrations alive
        *("Watch", "GetBarrier", "ResolveAclToken", "ListDatacenters", "ListNodeCoordinates"),  # agents need them for DNS and their views
        *("WatchAclRecords", "GetAclReplication"),  # between datacenters
        "TrackReplicas",  # a refused heartbeat would cause a write
        "CheckMembers",  # a listener needs it to serve anybody
        *("FetchMaintenanceOrders", "ReportMaintenance"),  # follow an order, which was counted
        "ReportTokenUses",  # follows ListTokenUses
    }


@pytest.mark.parametrize("client", ["", "10.0.0.7:5"])
async def test_registrations_on_a_stream_count_if_an_agent_passes_it_on_for_a_client(client: str) -> None:
    async def write(requests, context):
        take_token(context)
        for _ in range(100):
            with contextlib.suppress(Busy):
                yield admit_write(Write(command={"register": {}}))

    handlers = Handlers({WRITE_STREAM: grpc.stream_stream_rpc_method_handler(write)})
    method = with_rates(handlers, Limited(mode="enforcing", write_rate=5).rates, for_clients=False).methods[WRITE_STREAM]
    context = SimpleNamespace(peer=lambda: "ipv4:10.0.0.1:5", invocation_metadata=lambda: ((CLIENT_KEY, client),))
    passed = len([None async for _ in method.stream_stream(None, context)])
    assert passed < 100 if client else passed == 100
