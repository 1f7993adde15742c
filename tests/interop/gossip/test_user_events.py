"""User events in one pool of real Consul and Serf agents and ours: they cross in every direction, and both APIs answer alike."""

import asyncio
import os
import random
import re
import uuid
from collections.abc import AsyncIterator, Sequence
from functools import partial
from typing import Any

import httpx
import msgpack
import pytest

from tests.support.waiting import until

from ...process.harness.http import PLAIN
from .peers import Agent, Cluster, SerfAgent, output_of, running_cluster
from .rostra_agent import start

pytestmark = [pytest.mark.interop("consul", "serf"), pytest.mark.timeout(180)]

ID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")

FIRED = [
    "plain", "a%2Fb%20c", "%C3%BC", "_under", "x?node=ours|consul", "x?service=consul", "x?service=consul&tag=t", "x?dc=dc1", "x?dc=dc9",
    "", "x?tag=t", "x?node=(", "x?service=a)b", "x?service=a&tag=%5Bb", "n" * 420, "n" * 480,
]  # fmt: skip
LISTED = [
    "?name=plain", "?name=none", "?name=none&index=1&wait=50ms", "?name=plain&index=5&wait=9s", "?index=abc", "?wait=3",
    "?name=plain&pretty", "?name=plain&dc=dc9", "/x",
]  # fmt: skip
REQUESTS = [
    *(("PUT", f"/v1/event/fire/{event}") for event in FIRED),
    *(("GET", f"/v1/event/list{parameters}") for parameters in LISTED),
    ("GET", "/v1/event/fire/x"),
    ("POST", "/v1/event/fire/x"),
    ("DELETE", "/v1/event/list"),
    ("OPTIONS", "/v1/event/list"),
    ("GET", "/v1/event"),
]


@pytest.fixture
async def cluster() -> AsyncIterator[Cluster]:
    async with running_cluster((bytes(range(16)),)) as found:
        yield found


async def ask(agent: Agent, method: str, target: str, body: bytes = b"") -> httpx.Response:
    async with httpx.AsyncClient(**PLAIN, timeout=30, headers={"Accept-Encoding": "identity"}) as client:
        return await client.request(method, f"http://{agent.address}:8500{target}", content=body)


async def listed(agent: Agent, name: str) -> Sequence[dict[str, Any]]:
    found: Sequence[dict[str, Any]] = (await ask(agent, "GET", f"/v1/event/list?name={name}")).json()
    return found


async def serf_sends(serf: SerfAgent, name: str, payload: bytes) -> None:
    command: Any = ("serf", "event", f"-rpc-addr={serf.address}:7373", "-coalesce=false", name, payload)
    assert "dispatched" in await output_of(*command)


async def has_leader(consul: Agent) -> bool:
    return (await ask(consul, "PUT", "/v1/event/fire/first")).status_code == 200


async def test_events_reach_agents_of_all_kinds(cluster: Cluster) -> None:
    consul = await cluster.consul("consul")
    serf = await cluster.serf("serf", join=f"{consul.address}:8301")
    server = await start(cluster, "ours", "-server", "-bootstrap", f"-retry-join={consul.address}")
    client = await start(cluster, "client", f"-retry-join={server.address}")
    agents = (consul, server, client)
    for agent in (*agents, serf):
        for name in ("consul", "serf", "ours", "client"):
            await until(partial(agent.sees, name, "alive"), 20, f"{agent.name} sees {name}")
    await until(partial(has_leader, consul), 60, "it has a leader")

    async def arrived(name: str, event_id: str) -> bool:
        found = [await listed(agent, name) for agent in agents]
        return found[0] == found[1] == found[2] and [event["ID"] for event in found[0]] == [event_id]

    for agent in agents:
        sent = (await ask(agent, "PUT", f"/v1/event/fire/of-{agent.name}", b"v7")).json()
        await until(partial(arrived, f"of-{agent.name}", sent["ID"]), 20, f"the event of {agent.name} is everywhere, with the same time")
    assert serf.events is not None
    handled = serf.events
    await until(lambda: handled.read_bytes().count(b"user consul:event:of-") == 3, 10, "Serf has them too")

    rng = random.Random(3)
    for _ in range(30):  # arguments of a command have no zero bytes
        await serf_sends(serf, "consul:event:odd", rng.randbytes(rng.randrange(300)).replace(b"\0", b"\1"))
    announced = {"ID": str(uuid.uuid4()), "n": "of-serf", "p": os.urandom(9).replace(b"\0", b"\1"), "v": 1}
    await serf_sends(serf, "consul:event:of-serf", msgpack.packb(announced))
    await until(partial(arrived, "of-serf", announced["ID"]), 20, "the event of Serf is everywhere, and what was odd has stopped nobody")
    assert await listed(server, "odd") == []


async def test_both_apis_answer_alike(cluster: Cluster) -> None:
    consul = await cluster.consul("consul")
    server = await start(cluster, "ours", "-server", "-bootstrap")  # in a pool of its own, so that both have the same events
    for agent in (consul, server):
        await until(partial(has_leader, agent), 60, f"{agent.name} has a leader")
    for method, target in REQUESTS:
        responses = [await ask(agent, method, target, b"v7") for agent in (consul, server)]
        theirs, ours = ((response.status_code, ID.sub("ID", response.text), response.headers.get("content-type")) for response in responses)
        # The time of an event depends on how many came before it.
        assert re.sub(r'"LTime": ?\d+', "", str(ours)) == re.sub(r'"LTime": ?\d+', "", str(theirs)), f"{method} {target}"
        assert responses[0].headers.keys() - responses[1].headers.keys() == set(), f"{method} {target}"
    sizes = [await largest(agent) for agent in (consul, server)]
    assert sizes[0] == sizes[1]

    for agent in (consul, server):
        index = (await ask(agent, "GET", "/v1/event/list?name=plain")).headers["x-consul-index"]
        waiting = asyncio.create_task(ask(agent, "GET", f"/v1/event/list?name=plain&index={index}&wait=60s"))
        assert not (await asyncio.wait([waiting], timeout=0.3))[0]
        await ask(agent, "PUT", "/v1/event/fire/another")
        assert not (await asyncio.wait([waiting], timeout=0.3))[0]
        sent = (await ask(agent, "PUT", "/v1/event/fire/plain")).json()
        assert [event["ID"] for event in (await asyncio.wait_for(waiting, 20)).json()][-1] == sent["ID"]


async def largest(agent: Agent) -> int:
    """The largest payload of an event with the name ``big``."""
    size = 400
    while (await ask(agent, "PUT", "/v1/event/fire/big", b"x" * (size + 1))).status_code == 200:
        size += 1
    return size
