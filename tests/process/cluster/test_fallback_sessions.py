"""gRPC sessions and elections at a server's separate gateway, while its catalog is down or stalls."""

import signal
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from types import SimpleNamespace

import grpc
import pytest

from rostra.v1.sessions_pb2 import CreateSessionRequest, ElectRequest, Session
from rostra.v1.sessions_pb2_grpc import SessionServiceStub
from tests.support.waiting import eventually

from ..harness.defaults import SOON_S
from ..harness.fleet import AGENTS, Fleet
from ..operations.outage import open_stream
from .acl_cluster import ACL, MANAGEMENT, put

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]

SPLIT = "dc1-s1"
TTL_S = 15


@pytest.fixture(scope="module", params=["open", "ACLs"])
def started(request, tmp_path_factory):
    """With ACLs, the gateway forwards calls through another kind of channel."""
    options = {"flags": [ACL], "token": MANAGEMENT} if request.param == "ACLs" else {}
    with Fleet(tmp_path_factory.mktemp("fleet"), AGENTS, block=130, apart=[SPLIT], **options).running() as fleet:
        yield fleet


@pytest.fixture
def own(fleet):
    own = fleet.nodes[SPLIT]
    eventually(lambda: "uses" not in own.cli("status"), SOON_S, "the gateway uses its own catalog")
    return own


@pytest.fixture
def sessions(own):
    """The calls have a token that may create sessions only on this server."""
    metadata = []
    if own.api.token:
        rules = f'session "{SPLIT}" {{ policy = "write" }} key_prefix "" {{ policy = "write" }}'
        policy = put(own, "/v1/acl/policy", {"Name": uuid.uuid4().hex, "Rules": rules})
        metadata = [("x-consul-token", put(own, "/v1/acl/token", {"Policies": [{"ID": policy["ID"]}]})["SecretID"])]
    with grpc.insecure_channel(own.grpc_address) as channel:
        stub = SessionServiceStub(channel)
        yield SimpleNamespace(create=partial(stub.CreateSession.future, metadata=metadata), elect=partial(stub.Elect, metadata=metadata))


@contextmanager
def stalled(node, role):
    node.running[role].send(signal.SIGSTOP)
    try:
        yield
    finally:
        node.running[role].send(signal.SIGCONT)


def candidate(sessions, key):
    return open_stream(sessions.elect, ElectRequest(key=key, session=Session(ttl=f"{TTL_S}s")))


def won(election):
    return next(each.session for each in election if each.leads)


def fall_back(own):
    own.running["catalog"].kill()
    eventually(lambda: own.api.put("/v1/kv/written").is_success, SOON_S, "the fallback")


def test_a_session_that_is_created_while_the_catalog_restarts_belongs_to_its_server(own, sessions):
    before = len(own.running["gateway"].output)
    own.running["catalog"].kill()
    eventually(lambda: "lost connection to catalog" in own.running["gateway"].output[before:], SOON_S, "the gateway misses its catalog")
    created = sessions.create(CreateSessionRequest(), timeout=SOON_S)
    time.sleep(2)  # the fault
    own.start_one("catalog")
    assert own.api.get(f"/v1/session/info/{created.result().id}").json()[0]["Node"] == SPLIT


def test_a_fallback_changes_no_field_of_a_session(own, sessions):
    def created():
        with open_stream(sessions.elect, ElectRequest(key=b"owner")) as election:
            ids = won(election), sessions.create(CreateSessionRequest(), timeout=SOON_S).result().id
            records = [own.api.get(f"/v1/session/info/{each}").json()[0] for each in ids]
        return [{key: value for key, value in each.items() if key != "ID" and not key.endswith("Index")} for each in records]

    at_home = created()
    own.api.ask("DELETE", "/v1/kv/owner").raise_for_status()
    fall_back(own)
    assert (created(), [each["Node"] for each in at_home]) == (at_home, [SPLIT] * 2)


@pytest.mark.parametrize("role", ["catalog", "consensus"])
def test_a_leader_outlasts_a_hung_process_of_its_server(own, sessions, role):
    with candidate(sessions, role.encode()) as election, ThreadPoolExecutor(1) as thread:
        session = won(election)
        change = thread.submit(next, election)
        with stalled(own, role):
            time.sleep(2.5 * TTL_S)  # the fault, which outlasts a session that is not renewed
            assert own.api.get(f"/v1/kv/{role}").json()[0].get("Session") == session
        is_unchanged = not change.done()
        election.cancel()
        assert is_unchanged


def test_a_leader_learns_from_another_server_that_its_key_was_deleted(own, sessions):
    with open_stream(sessions.elect, ElectRequest(key=b"deleted", session=Session(ttl="1h"))) as election, ThreadPoolExecutor(1) as thread:
        won(election)
        with stalled(own, "catalog"):
            eventually(lambda: own.api.ask("DELETE", "/v1/kv/deleted", within_s=SOON_S).is_success, SOON_S, "the deletion")
            assert not thread.submit(next, election).result(SOON_S).leads
