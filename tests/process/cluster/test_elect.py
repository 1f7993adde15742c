"""``Elect`` while servers and agents fail, stop, or run the last release."""

import signal
import threading
import time
from contextlib import ExitStack, contextmanager

import grpc
import pytest

from rostra.v1.sessions_pb2 import ElectRequest
from rostra.v1.sessions_pb2_grpc import SessionServiceStub
from tests.support.waiting import eventually

from ..deploy.previous import LAST, commit_of, prepared_version
from ..harness.defaults import SOON_S
from ..harness.fleet import AGENTS, FORMS, Fleet, Node
from ..operations.outage import open_stream
from .conftest import AS_AGENTS

pytestmark = [pytest.mark.process, pytest.mark.timeout(400)]

LONGEST_DELAY_NS = 60 * 10**9
HANDOVER_S = 40


class Candidate:
    """``history`` has each value of ``leads`` that differs from the one before, and then the status of the stream."""

    def __init__(self, responses):
        self.history, self.session = [], ""
        threading.Thread(target=self._listen, args=[responses], daemon=True).start()

    def _listen(self, responses):
        try:
            for response in responses:
                self.session = response.session
                if response.leads != bool(self.history and self.history[-1]):
                    self.history.append(response.leads)
        except grpc.RpcError as error:
            self.history.append(error.code())


@contextmanager
def candidates(key, leader_node, rival_node, **fields):
    with ExitStack() as stack:

        def start(node):
            stub = SessionServiceStub(stack.enter_context(grpc.insecure_channel(node.grpc_address)))
            candidate = Candidate(stack.enter_context(open_stream(stub.Elect, ElectRequest(key=key.encode(), **fields))))
            return eventually(lambda: candidate.session and candidate, SOON_S, "the first response")

        leader = start(leader_node)
        eventually(lambda: leader.history == [True], HANDOVER_S, "the first candidate leads")
        yield leader, start(rival_node)


def stop(node):
    """Stops the process that has the gRPC port."""
    running = node.running.get("agent") or node.running["gateway"]
    running.send(signal.SIGTERM)
    running.wait()


def stall(node):
    node.hang()
    time.sleep(2)  # the fault
    node.go_on()


def kill(node):
    node.kill()


@AS_AGENTS
@pytest.mark.parametrize("fault", [pytest.param(stop, marks=pytest.mark.ci), stall, kill])
def test_a_leader_at_a_client_outlasts_a_fault_of_each_server(fleet, fault):
    client = fleet.nodes["c1"]
    with candidates(fault.__name__, client, client) as (leader, rival):
        for server in (fleet.leader(), *fleet.followers()):
            fault(server)
            eventually(lambda: client.api.put("/v1/kv/written").is_success, SOON_S, "a write")
            fleet.start()
        assert (leader.history, rival.history) == ([True], [])
        assert client.api.get(f"/v1/session/info/{leader.session}").json()[0]["Node"] == "c1"


@AS_AGENTS
def test_the_stop_of_the_leaders_own_client_hands_over_without_a_lock_delay(fleet):
    assert_quick_handover(fleet, fleet.nodes["c1"], stop)


def test_so_does_the_stop_of_its_server(fleet):
    assert_quick_handover(fleet, fleet.followers()[0], stop)


@pytest.mark.parametrize("form", FORMS)
def test_so_does_a_leave(tmp_path, form):
    fleet = Fleet(tmp_path, form, block=136)
    client = fleet.add_client("c1")
    with fleet.running():
        for node in (client, fleet.followers()[0]):
            assert_quick_handover(fleet, node, Node.leave)


def assert_quick_handover(fleet, own, end):
    """A lock delay would outlast the test."""
    key = f"{own.node}/{end.__name__}"
    with candidates(key, own, fleet.leader(), session={"lock_delay_ns": LONGEST_DELAY_NS}) as (leader, rival):
        end(own)
        eventually(lambda: rival.history == [True], HANDOVER_S, "the rival leads")
        eventually(lambda: leader.history == [True, False, grpc.StatusCode.UNAVAILABLE], SOON_S, "the leader was told")


@pytest.mark.parametrize("is_released", ["client", "servers"])
def test_elections_work_between_this_version_and_the_last(tmp_path, is_released):
    fleet = Fleet(tmp_path, AGENTS, block=134)
    client = fleet.add_client("c1")
    for node in [client] if is_released == "client" else fleet.servers:
        node.program = prepared_version(commit_of(LAST))
    with fleet.running(), candidates("mixed", client, client, session={"lock_delay_ns": LONGEST_DELAY_NS}) as (leader, rival):
        client.api.put(f"/v1/session/destroy/{rival.session}").raise_for_status()
        eventually(lambda: rival.history == [grpc.StatusCode.FAILED_PRECONDITION], SOON_S, "the rival's stream ends")
        assert leader.history == [True]
        if is_released == "client":  # its candidate runs at a server, which releases the lock before it stops
            server = fleet.nodes[client.api.get(f"/v1/session/info/{leader.session}").json()[0]["Node"]]
            stop(server)
            eventually(lambda: leader.history == [True, False, grpc.StatusCode.UNAVAILABLE], SOON_S, "the leader steps down")
            with candidates("mixed", client, client):
                pass
