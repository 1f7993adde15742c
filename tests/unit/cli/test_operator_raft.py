"""``rostra operator raft remove-peer`` and ``transfer-leader``: what they ask an agent, and Consul's texts."""

import json

import pytest

from rostra.cli import exits

from .conftest import FakeAgent, Rostra

PEER = "DELETE /v1/operator/raft/peer"
TRANSFER = "POST /v1/operator/raft/transfer-leader"


@pytest.mark.parametrize(("name", "value"), [("address", "10.0.0.1:8300"), ("id", "some-id")])
def test_a_peer_is_removed_by_what_names_it(rostra: Rostra, agent: FakeAgent, name: str, value: str) -> None:
    agent.responses[PEER] = b""
    outcome = rostra("operator", "raft", "remove-peer", f"-{name}={value}")
    assert (outcome.code, outcome.out) == (exits.OK, f'Removed peer with {name} "{value}"\n')
    assert agent.requests[0].query == {name: [value]}


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        ((), "Error removing peer: an address or id is required for the peer to remove\n"),
        (("-id=x", "-address=y"), "Error removing peer: cannot give both an address and id\n"),
        (("-id=x",), 'Error removing peer: Unexpected response code: 404 (id "x" was not found in the Raft configuration)\n'),
    ],
)
def test_what_cannot_be_removed_is_said_in_consuls_words(rostra: Rostra, agent: FakeAgent, arguments: tuple[str, ...], text: str) -> None:
    agent.responses[PEER] = (404, 'id "x" was not found in the Raft configuration')
    outcome = rostra("operator", "raft", "remove-peer", *arguments)
    assert (outcome.code, outcome.err) == (exits.FAILED, text)


def test_leadership_is_handed_over(rostra: Rostra, agent: FakeAgent) -> None:
    agent.responses[TRANSFER] = {"Success": True}
    assert rostra("operator", "raft", "transfer-leader").out == "Success\n"
    assert rostra("operator", "raft", "transfer-leader", "-id=n2").out == "Success\n"
    assert [request.query for request in agent.requests] == [{}, {"id": ["n2"]}]


def test_the_list_shows_how_far_each_server_trails_also_while_one_is_unhealthy(rostra: Rostra, agent: FakeAgent) -> None:
    indexes = {"a": 1167, "b": 1167, "c": 1159, "d": 0}
    servers = [{"Node": each, "ID": each, "Address": "x", "Leader": each == "a", "Voter": True, "ProtocolVersion": "3"} for each in indexes]
    agent.responses["GET /v1/operator/raft/configuration"] = {"Servers": servers}
    health = {"Servers": [{"ID": each, "LastIndex": index} for each, index in indexes.items()]}
    agent.responses["GET /v1/operator/autopilot/health"] = (429, json.dumps(health))
    shown = [" ".join(line.split()[6:]) for line in rostra("operator", "raft", "list-peers").out.splitlines()]
    assert shown == ["Commit Index Trails Leader By", "1167 -", "1167 0 commits", "1159 8 commits", "unknown unknown"]
