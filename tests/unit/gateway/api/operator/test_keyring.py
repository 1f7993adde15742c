"""``/v1/operator/keyring``: both pools in lock-step, and Consul's texts."""

import base64
from unittest.mock import AsyncMock, Mock

import pytest

from rostra.common.model.members import Member, MemberStatus
from rostra.errors import NoPath

from ...conftest import SmallClient, World

PATH = "/v1/operator/keyring"
KEY = bytes(range(32))
BODY = f'{{"Key":"{base64.b64encode(KEY).decode()}"}}'
FIRST = base64.b64encode(bytes(16)).decode()


async def test_keys_are_listed_for_the_wan_pool_and_then_the_lan_pool(world: World) -> None:
    shared = {"Datacenter": "dc1", "Segment": "", "Keys": {FIRST: 1}, "PrimaryKeys": {FIRST: 1}, "NumNodes": 1}
    assert (await world.get(PATH)).json == [{"WAN": True, **shared}, {"WAN": False, **shared}]
    assert (await world.get(f"{PATH}?local-only=true")).json == [{"WAN": False, **shared}]


@pytest.mark.parametrize(("method", "action"), [("POST", "install"), ("PUT", "use"), ("DELETE", "remove")])
async def test_a_change_goes_to_both_pools(world: World, method: str, action: str) -> None:
    response = await world.ask(method, f"{PATH}?relay-factor=3", BODY)
    assert (response.status, response.body) == (200, b"")
    assert world.gossip.key_calls == [(action, KEY, "wan", 3), (action, KEY, "lan", 3)]


async def test_what_went_wrong_where_is_one_text(world: World) -> None:
    world.gossip.key_errors = {"n2": "no room", "n3": "timed out waiting for a response"}
    response = await world.ask("POST", PATH, BODY)
    lines = ["2/2 nodes reported failure", "n2: no room", "n3: timed out waiting for a response"]
    listed = "".join(f"\t* {pool} error: {lines[0]}\n\t* {lines[1]}\n\t* {lines[2]}\n" for pool in ("WAN", "dc1 (LAN)"))
    assert (response.status, response.text) == (500, f"6 errors occurred:\n{listed}\n")


async def test_a_pool_that_is_not_encrypted_says_so(world: World) -> None:
    world.gossip.keys = {}
    response = await world.get(f"{PATH}?local-only=1")
    assert (response.status, response.text) == (500, "1 error occurred:\n\t* dc1 (LAN) error: the pool is not encrypted\n\n")


@pytest.mark.ci
@pytest.mark.parametrize(
    ("method", "query", "body", "text"),
    [
        ("GET", "?relay-factor=6", "", "Bad request: Invalid relay-factor: Relay factor must be in range: [0, 5]"),
        ("GET", "?relay-factor=x", "", 'Bad request: Error parsing relay factor: "x" is not a non-negative integer'),
        ("GET", "?local-only=x", "", 'Bad request: Error parsing local-only: "x" must be true or false'),
        ("POST", "?local-only=1", BODY, "Bad request: Invalid use of local-only: local-only can only be set for list requests"),
        ("POST", "", "", "Bad request: Request decode failed: EOF"),
        ("POST", "", '{"Key":"?"}', "Bad request: Key is not valid base64"),
        ("PUT", "", '{"Key":"abcd"}', "Bad request: Key is 3 bytes long: key size must be 16, 24 or 32 bytes"),
        ("DELETE", "", "{}", "Bad request: Key is 0 bytes long: key size must be 16, 24 or 32 bytes"),
        ("DELETE", "", '{"key":"","x":1}', 'Bad request: Request decode failed: json: unknown field "x"'),
    ],
)
async def test_bad_input_is_refused_and_changes_nothing(world: World, method: str, query: str, body: str, text: str) -> None:
    response = await world.ask(method, PATH + query, body)
    assert (response.status, response.text) == (400, text)
    assert world.gossip.key_calls == []


async def test_a_client_lists_its_pool_and_has_a_server_change_the_other(world: World) -> None:
    world.gossip.is_server = False
    del world.gossip.pools["wan"]
    listed = (await world.get(PATH)).json
    assert isinstance(listed, list)
    assert [pool["WAN"] for pool in listed] == [False]
    assert (await world.ask("PUT", f"{PATH}?relay-factor=2", BODY)).status == 200
    assert world.gossip.key_calls[1:] == [("use", KEY, "lan", 2), ("use", KEY, "wan", 2)]


@pytest.mark.parametrize("is_server", [True, False])
async def test_keys_in_the_log_are_changed_once_for_both_pools(world: World, is_server: bool) -> None:
    world.gossip.has_private_keys, world.gossip.is_server = True, is_server
    assert (await world.ask("POST", PATH, BODY)).status == 200
    assert world.gossip.key_calls == [("install", KEY, "lan", 0)]


async def test_a_datacenter_that_cannot_be_reached_is_named(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    remote = Member("s1.dc2", "10.2.0.1", 8302, {"dc": "dc2"}, MemberStatus.ALIVE, 0)
    monkeypatch.setattr(world.gossip, "list_members", AsyncMock(return_value=([remote], 0)))
    monkeypatch.setattr(SmallClient, "of", lambda *_: Mock(mirror_wan_key_change=AsyncMock(side_effect=NoPath())))
    response = await world.ask("DELETE", PATH, BODY)
    assert (response.status, "dc2" in response.text) == (500, True)
