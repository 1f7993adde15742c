"""``rostra event``: what it sends, shows and refuses. A real Consul is asked the same in tests/interop/cli."""

import pytest

from rostra.cli import exits

from .conftest import FakeAgent, Rostra


def test_the_event_is_sent_with_its_filters_and_its_id_is_shown(rostra: Rostra, agent: FakeAgent) -> None:
    agent.responses["PUT /v1/event/fire/a%2Fb"] = {"ID": "1-2"}
    outcome = rostra("event", "-name=a/b", "-node=n", "-service=s", "-tag=t", "-datacenter=dc2", "v7 ü")
    assert (outcome.code, outcome.out) == (exits.OK, "Event ID: 1-2\n")
    (request,) = agent.requests
    assert request.body == "v7 ü".encode()
    assert request.query == {"dc": ["dc2"], "node": ["n"], "service": ["s"], "tag": ["t"]}


@pytest.mark.parametrize(
    ("words", "text"),
    [
        ("", "Event name must be specified\n"),
        ("-name=a -tag=x", "Cannot provide tag filter without service filter.\n"),
        ("-name=a b c", "too many arguments"),
    ],
)
def test_flags_that_make_no_sense_are_refused_before_anything_is_sent(rostra: Rostra, agent: FakeAgent, words: str, text: str) -> None:
    outcome = rostra("event", *words.split())
    assert outcome.code == exits.FAILED
    assert text in outcome.err
    assert not agent.requests


def test_a_refusal_of_the_agent_is_reported_in_consuls_words(rostra: Rostra, agent: FakeAgent) -> None:
    agent.responses["PUT /v1/event/fire/a"] = (500, "Invalid tag filter: error parsing regexp: missing closing ): `(`")
    assert rostra("event", "-name=a", "-service=a", "-tag=(").err == (
        "Failed to compile tag filter regexp: error parsing regexp: missing closing ): `(`\n"
    )
    agent.responses["PUT /v1/event/fire/a"] = (500, "No cluster leader")
    assert rostra("event", "-name=a").err == "Error firing event: Unexpected response code: 500 (No cluster leader)\n"
