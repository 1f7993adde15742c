"""Current releases of Serf and memberlist in the encrypted pool of a running agent. Consul passes the same tests."""

import random
import uuid
from base64 import b64decode, b64encode

import msgpack
import pytest

from tests.interop.sdks.gossip.go_peers import (
    AGENT_FLAGS,
    AGENT_LAYOUTS,
    KEY,
    OTHER_KEY,
    WAIT_S,
    PeerError,
    gossip_address,
    members_of,
    running_peer,
    wait_for_status,
)
from tests.interop.sdks.layouts import LAYOUTS, NODE
from tests.support.waiting import eventually

SECOND_NS = 10**9
SERF_VERSIONS = {"DelegateProtocolMin": 2, "DelegateProtocolMax": 5, "DelegateProtocolVersion": 4}
WIRE_OPTIONS = {
    "defaults": {},
    "uncompressed": {"EnableCompression": False},
    "new-time-format": {"MsgpackUseNewTimeFormat": True, "Serf": {"MsgpackUseNewTimeFormat": True}},
    "strict-names": {"RequireNodeNames": True, "Serf": {"ValidateNodeNames": True}},
    **{f"protocol-{version}": {"Serf": {"ProtocolVersion": version}} for version in (2, 3, 4, 5)},
}


@pytest.fixture(scope="module", params=AGENT_LAYOUTS)
def agent(request, tmp_path_factory):
    with LAYOUTS[request.param](tmp_path_factory.mktemp("agent"), *AGENT_FLAGS) as running:
        yield running


@pytest.fixture
def name():
    return f"go-{uuid.uuid4().hex[:8]}"


@pytest.fixture
def peer(agent, name):
    """A Serf member that has joined the agent."""
    with running_peer(name, Serf={"Tags": {"role": "web"}}) as running:
        running.join(agent)
        wait_for_status(agent, name, "alive")
        yield running
        leave(running, agent)


def leave(peer, agent):
    peer.call("leave")
    wait_for_status(agent, peer.name, "left")


def leave_without_intent(peer, agent):
    """Bare memberlist sends no leave intent. Consul takes that for a failure (docs/design/gossip.md)."""
    peer.call("leave")
    is_consul = not agent.commands
    wait_for_status(agent, peer.name, "failed" if is_consul else "left")


def is_pinged(peer, agent):
    try:
        return peer.call("ping", Name=NODE, Address=gossip_address(agent)) > 0
    except PeerError:
        return False


def exchange_events(peer, agent):
    """Sends a user event in each direction."""
    name = uuid.uuid4().hex
    fired = agent.api.put(f"/v1/event/fire/{name}", "v7").raise_for_status().json()

    def received():
        return [event for event in peer.call("events") or [] if event["Name"] == f"consul:event:{name}"]

    (event,) = eventually(received, WAIT_S, "the peer has the agent's event")
    body = msgpack.unpackb(b64decode(event["Payload"]), raw=True)
    assert (body[b"ID"].decode(), body[b"p"]) == (fired["ID"], b'"v7"')

    reply = {"ID": str(uuid.uuid4()), "n": f"re-{name}", "p": b"\x00\xff" * 50, "v": 1}
    peer.call("fire", Name=f"consul:event:{reply['n']}", Payload=b64encode(msgpack.packb(reply)).decode())
    (listed,) = eventually(lambda: agent.api.get(f"/v1/event/list?name={reply['n']}").json(), WAIT_S, "the agent has the peer's event")
    assert (listed["ID"], b64decode(listed["Payload"])) == (reply["ID"], reply["p"])


def lan_keyring(agent):
    pools = agent.api.get("/v1/operator/keyring", within_s=WAIT_S).raise_for_status().json()
    return next(pool for pool in pools if not pool["WAN"])


@pytest.mark.parametrize("options", WIRE_OPTIONS.values(), ids=WIRE_OPTIONS)
def test_serf_joins_exchanges_events_and_leaves(agent, name, options):
    with running_peer(name, **options) as peer:
        peer.join(agent)
        assert peer.status_of(NODE) == "alive"
        wait_for_status(agent, name, "alive")
        exchange_events(peer, agent)
        eventually(lambda: peer.call("has-coordinate", Name=NODE), WAIT_S, "the agent has acknowledged a probe with its coordinate")
        leave(peer, agent)


def test_the_agent_joins_serf(agent, name):
    with running_peer(name) as peer:
        agent.api.put(f"/v1/agent/join/{peer.address}").raise_for_status()
        wait_for_status(agent, name, "alive")
        eventually(lambda: peer.status_of(NODE) == "alive", WAIT_S, "the peer lists the agent")
        exchange_events(peer, agent)
        leave(peer, agent)


def test_both_sides_read_the_tags_of_the_other(agent, peer):
    assert peer.call("members")[NODE]["Tags"]["dc"] == "dc1"
    assert members_of(agent)[peer.name]["Tags"] == {"role": "web"}

    tags = {"role": "cache", "zone": "zürich", "long": "x" * 300, "empty": ""}
    peer.call("set-tags", Tags=tags)
    eventually(lambda: members_of(agent)[peer.name]["Tags"] == tags, WAIT_S, "the agent has the new tags")


def test_the_agent_acknowledges_only_the_queries_that_select_it(agent, peer):
    def acknowledgements(**filters):
        return set(peer.call("query", Name="uptime", Query={"RequestAck": True, "Timeout": SECOND_NS, **filters}))

    eventually(lambda: acknowledgements() == {NODE, peer.name}, WAIT_S, "both acknowledge")
    eventually(lambda: acknowledgements(FilterTags={"dc": "^dc1$"}) == {NODE}, WAIT_S, "only the agent acknowledges")
    assert NODE not in acknowledgements(FilterNodes=[peer.name])


def test_the_agent_detects_a_crash_and_can_remove_the_member(agent, peer):
    with running_peer(f"{peer.name}-crashes") as crashing:
        crashing.join(agent)
        eventually(lambda: peer.status_of(crashing.name) == "alive", WAIT_S, "the agent has announced the new member")
        crashing.kill()
    wait_for_status(agent, crashing.name, "failed")
    eventually(lambda: peer.status_of(crashing.name) == "failed", WAIT_S, "the peer lists it as failed")

    agent.api.put(f"/v1/agent/force-leave/{crashing.name}", within_s=WAIT_S).raise_for_status()
    eventually(lambda: peer.status_of(crashing.name) == "left", WAIT_S, "the peer lists it as left")


def test_each_side_rotates_the_key_of_both(agent, peer):
    for method, key in (("POST", OTHER_KEY), ("PUT", OTHER_KEY), ("DELETE", KEY)):
        agent.api.ask(method, "/v1/operator/keyring", {"Key": key}, within_s=WAIT_S).raise_for_status()
    assert peer.call("list-keys")["Keys"] == {OTHER_KEY: 2}
    exchange_events(peer, agent)

    for command, key in (("install-key", KEY), ("use-key", KEY), ("remove-key", OTHER_KEY)):
        assert peer.call(command, Key=key)["NumResp"] == 2
    assert lan_keyring(agent)["Keys"] == {KEY: 2}
    exchange_events(peer, agent)


@pytest.mark.parametrize(
    "options", [{"SecretKey": OTHER_KEY}, {"SecretKey": None}, {"Label": "blue"}], ids=["wrong-key", "no-key", "label"]
)
def test_a_peer_with_another_key_or_a_label_is_refused_in_both_directions(agent, name, options):
    with running_peer(name, **options) as peer:
        with pytest.raises(PeerError, match="failed to join"):
            peer.join(agent)
        assert agent.api.put(f"/v1/agent/join/{peer.address}", within_s=WAIT_S).status_code == 500
        assert list(peer.call("members")) == [name]
        assert name not in members_of(agent)


@pytest.mark.parametrize("version", [1, 2, 3, 4, 5])
def test_memberlist_joins_if_it_announces_the_versions_of_serf(agent, name, version):
    """Version 1 pads the plaintext before it encrypts. It also sends to its own port on every host, so the peer takes the agent's."""
    host = f"127.{random.randrange(128, 255)}.{random.randrange(256)}.{random.randrange(1, 255)}"
    with running_peer(name, "memberlist", host=host, port=agent.ports.serf_lan, ProtocolVersion=version, **SERF_VERSIONS) as peer:
        peer.join(agent)
        wait_for_status(agent, name, "alive")
        assert peer.status_of(NODE) == "alive"
        assert (members_of(agent)[name]["ProtocolCur"], members_of(agent)[name]["Tags"]) == (version, {"role": ""})
        eventually(lambda: is_pinged(peer, agent), WAIT_S, "the agent acknowledges a ping")
        leave_without_intent(peer, agent)


def test_the_agent_joins_memberlist(agent, name):
    with running_peer(name, "memberlist", **SERF_VERSIONS) as peer:
        agent.api.put(f"/v1/agent/join/{peer.address}").raise_for_status()
        wait_for_status(agent, name, "alive")
        eventually(lambda: peer.status_of(NODE) == "alive", WAIT_S, "the peer lists the agent")
        leave_without_intent(peer, agent)


def test_memberlist_without_the_versions_of_serf_is_refused(agent, name):
    with running_peer(name, "memberlist") as peer:
        with pytest.raises(PeerError, match="incompatible"):
            peer.join(agent)
        assert name not in members_of(agent)
