"""Registration through a gateway replica that does not know the client's address."""

import json

import pytest

from rostra.client import Check, Refused, Service
from rostra.client.serving.replacement import EXITED_OUTPUT, remove_predecessors

from .small_agent import answer

NO_ADDRESS = answer(b"Address is required: set it, or agentless.client_address", 400)


async def test_the_local_address_is_sent_when_the_replica_requires_one(agent, client):
    agent.script(NO_ADDRESS, answer(b""))
    await client.agent.register(Service("web", port=80))
    assert [json.loads(each.body).get("Address", "") for each in agent.requests] == ["", "127.0.0.1"]


@pytest.mark.parametrize(("address", "response"), [("10.0.0.7", NO_ADDRESS), ("", answer(b"Invalid check", 400))])
async def test_other_rejections_are_not_retried(agent, client, address, response):
    agent.script(response)
    with pytest.raises(Refused):
        await client.agent.register(Service("web", address=address))
    assert len(agent.requests) == 1


async def test_a_worker_removes_only_the_predecessor_at_its_own_address(agent, client):
    addresses = {"own": "10.0.0.7", "old": "10.0.0.7", "remote": "10.0.0.8"}
    services = {
        name: {"ID": name, "Service": "web", "Address": address, "Port": 80, "Tags": [], "Meta": {}} for name, address in addresses.items()
    }
    ended = {"Node": "agentless", "Name": "beat", "Status": "passing", "Output": EXITED_OUTPUT}
    checks = {name: {**ended, "CheckID": name, "ServiceID": name} for name in ("remote", "old")}
    agent.script(answer(services), answer(checks), answer(b""))
    await remove_predecessors(client.agent, Service("web", id="own", port=80, checks=[Check(name="beat", ttl=10)]))
    assert [each.path for each in agent.requests[2:]] == ["/v1/agent/service/deregister/old"]
