"""A session has the same safe defaults over gRPC as over HTTP, and HTTP can still do without them."""

import grpc
import pytest

from rostra.v1.sessions_pb2 import CreateSessionRequest
from rostra.v1.sessions_pb2_grpc import SessionServiceStub

from ..harness.defaults import SOON_S
from ..harness.deployment import durable_agent, six_processes

pytestmark = pytest.mark.process

NODE = "n1"
DEFAULT_DELAY_NS = 15 * 10**9


@pytest.fixture(scope="module", params=[durable_agent, six_processes])
def deployment(request, tmp_path_factory):
    running = request.param(tmp_path_factory.mktemp("node"), node=NODE)
    try:
        running.start()
        yield running
    finally:
        running.stop()


def delay_and_checks(deployment, session_id):
    (session,) = deployment.api.get(f"/v1/session/info/{session_id}").json()
    return session["LockDelay"], session["NodeChecks"] or []


@pytest.mark.parametrize(
    ("session", "expected"),
    [
        (None, (DEFAULT_DELAY_NS, ["serfHealth"])),
        ({"node": NODE}, (DEFAULT_DELAY_NS, ["serfHealth"])),
        ({"node": NODE, "ttl": "0s"}, (DEFAULT_DELAY_NS, ["serfHealth"])),
        ({"node": NODE, "ttl": "1h"}, (DEFAULT_DELAY_NS, [])),
        ({"node": NODE, "ttl": "1h", "lock_delay_ns": 1}, (1, [])),
    ],
)
def test_grpc_fills_in_the_defaults(deployment, session, expected):
    with grpc.insecure_channel(deployment.grpc_address) as channel:
        created = SessionServiceStub(channel).CreateSession(CreateSessionRequest(session=session), timeout=SOON_S)
    assert delay_and_checks(deployment, created.id) == expected


def test_http_keeps_an_explicit_zero_and_an_empty_list(deployment):
    created = deployment.api.put("/v1/session/create", {"LockDelay": "0s", "NodeChecks": []})
    assert delay_and_checks(deployment, created.json()["ID"]) == (0, [])
