"""Without a leader, every request that needs one is held for ``performance.rpc_hold_timeout``, and then fails with Consul's text."""

import asyncio
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest

from rostra.client import Client
from rostra.client.errors import NotReachable
from tests.support.waiting import eventually

from .harness.deployment import HOST, Deployment, durable_agent
from .harness.http import PLAIN

pytestmark = pytest.mark.process

UNKNOWN_ID = "5a1c0d52-91d4-4c0f-9d0e-0d9b1a4a2f11"
NEED_A_LEADER = {
    ("GET", "/v1/catalog/nodes", ""): 200,
    ("PUT", "/v1/kv/a", "1"): 200,
    ("GET", "/v1/kv/none", ""): 404,
    ("GET", "/v1/kv/none?recurse", ""): 404,
    ("PUT", "/v1/txn", '[{"KV": {"Verb": "set", "Key": "b"}}]'): 200,
    ("GET", "/v1/query", ""): 200,
    ("PUT", "/v1/session/create", '{"Node": "unknown"}'): 500,
    ("PUT", f"/v1/session/renew/{UNKNOWN_ID}", ""): 404,
    ("GET", "/v1/operator/autopilot/configuration", ""): 200,
    ("GET", "/v1/operator/raft/configuration", ""): 200,
    ("GET", "/v1/snapshot", ""): 200,
}
"""Method, path and body, with the status if there is a leader."""


@contextmanager
def lonely(directory: Path, node: str, hold: str) -> Generator[Deployment]:
    """A server that waits for a second one."""
    hold_flag = f'-hcl=performance {{ rpc_hold_timeout = "{hold}" }}'
    agent = durable_agent(directory / node, "-bootstrap=false", "-bootstrap-expect=2", hold_flag, node=node)
    try:
        agent.start_one("agent")
        eventually(lambda: agent.api.get("/v1/agent/members").is_success, 60.0, "the agent answers")
        yield agent
    finally:
        agent.stop()


async def ask(agent: Deployment, method: str, path: str, body: str = "") -> httpx.Response:
    async with httpx.AsyncClient(timeout=120.0, **PLAIN) as http:
        return await http.request(method, f"http://{agent.http_address}{path}", content=body)


async def test_after_the_hold_time_every_request_names_the_missing_leader(tmp_path: Path) -> None:
    with lonely(tmp_path, "s1", "1s") as agent:
        responses = await asyncio.gather(*(ask(agent, *request) for request in NEED_A_LEADER))
        found = {request: (response.status_code, response.text) for request, response in zip(NEED_A_LEADER, responses, strict=True)}
        assert found == dict.fromkeys(NEED_A_LEADER, (500, "No cluster leader"))
        assert (await ask(agent, "GET", "/v1/operator/raft/configuration?stale")).status_code == 200
        async with Client(agent.http_address, timeout=3.0) as client:
            with pytest.raises(NotReachable):
                await client.keys.get("a")


async def test_a_leader_that_appears_late_is_waited_for(tmp_path: Path) -> None:
    """The servers meet when the hold time of the second one is over, which is longer than the default."""
    with lonely(tmp_path, "s1", "100s") as patient, lonely(tmp_path, "s2", "7500ms") as second:
        async with Client(second.http_address, timeout=100.0) as client:
            tried_again = asyncio.ensure_future(client.keys.get("none"))
            held = asyncio.gather(*(ask(patient, *request) for request in NEED_A_LEADER))
            assert (await ask(second, "GET", "/v1/kv/none")).text == "No cluster leader"
            assert (await ask(second, "PUT", f"/v1/agent/join/{HOST}:{patient.ports.serf_lan}")).status_code == 200
            responses = await held
            assert dict(zip(NEED_A_LEADER, (response.status_code for response in responses), strict=True)) == NEED_A_LEADER
            assert not [response.text for response in responses if response.status_code == 500 and "Missing node" not in response.text]
            assert await tried_again is None
