"""``/v1/txn``, as clients of Consul see it."""

import json
from typing import Any

import pytest

from ...conftest import Response, World


def key(verb: str, name: str = "a", **more: object) -> dict[str, object]:
    return {"KV": {"Verb": verb, "Key": name, **more}}


async def transact(world: World, *operations: object) -> Response:
    return await world.put("/v1/txn", json.dumps(operations))


async def test_all_operations_take_effect_or_none(world: World) -> None:
    done = await transact(world, key("set", Value="eA==", Flags=7), key("get"), key("set", "b//c"))
    assert done.status == 200
    record = '"LockIndex":0,"Key":"a","Flags":7,"Value":%s,"CreateIndex":1,"ModifyIndex":1'
    first, second = (f'{{"KV":{{{record % value}}}}}' for value in ("null", '"eA=="'))
    assert done.text.startswith(f'{{"Results":[{first},{second},')
    assert done.text.endswith('],"Errors":null}')
    refused = await transact(world, key("set", "c"), key("get", "none"), key("cas", Index=9))
    assert refused.status == 409
    assert refused.json == {
        "Results": None,
        "Errors": [{"OpIndex": 1, "What": 'key "none" doesn\'t exist'}, {"OpIndex": 2, "What": 'failed to set key "a", index is stale'}],
    }
    assert (await world.get("/v1/kv/?keys")).json == ["a", "b//c"]


async def test_a_transaction_that_only_reads_says_how_fresh_it_is(world: World) -> None:
    for operations, status in (([], 200), ([key("get-tree")], 200), ([key("get", "none")], 409), ([key("bogus")], 409)):
        response = await transact(world, *operations)
        assert response.status == status
        assert response.headers["x-consul-knownleader"] == "true"
        shown: Any = response.json
        assert list(shown) == ["Results", "Errors", "Index", "LastContact", "KnownLeader", "ConsistencyLevel"]
    assert "x-consul-knownleader" not in (await transact(world, key("bogus"), key("set"))).headers


async def test_every_invalid_operation_is_named(world: World) -> None:
    response = await transact(world, key("set", ""), key("get"), key("delete", ""))
    assert response.json == {"Results": None, "Errors": [{"OpIndex": number, "What": "Must provide key"} for number in (0, 2)]}
    response = await transact(world, {}, key("SET"), {"Node": {"Verb": "bogus", "Node": {"Node": "n"}}})
    unknown = [{"OpIndex": 0, "What": 'unknown KV verb "SET"'}, {"OpIndex": 1, "What": 'unknown Node verb "bogus"'}]
    assert response.json == {"Results": None, "Errors": unknown}


async def test_the_catalog_takes_part(world: World) -> None:
    response = await transact(
        world,
        {"Node": {"Verb": "set", "Node": {"Node": "n1", "Address": "http://192.0.2.1/"}}},
        {"Service": {"Verb": "set", "Node": "n1", "Service": {"Service": "web", "Port": 80}}},
        {"Check": {"Verb": "set", "Check": {"Node": "n1", "CheckID": "c", "ServiceID": "web", "Status": "passing"}}},
        key("set", "ready"),
    )
    found: Any = response.json
    assert [list(each) for each in found["Results"]] == [["Node"], ["Service"], ["Check"], ["KV"]]
    assert found["Results"][0]["Node"]["Address"] == "http://192.0.2.1/"
    assert found["Results"][1]["Service"]["Tags"] is None
    (instance,) = (await world.get("/v1/health/service/web?passing")).json
    assert instance["Node"]["ModifyIndex"] == (await world.get("/v1/kv/ready")).index


async def test_a_node_of_another_datacenter_shows_it(world: World, dc2) -> None:
    world.hub.register("n1")
    dc2.register("n1")
    operations = [{"Node": {"Verb": "get", "Node": {"Node": "n1"}}}]
    for query, datacenter in (("", "dc1"), ("?dc=DC2", "dc2")):
        found: Any = (await world.put(f"/v1/txn{query}", json.dumps(operations))).json
        assert found["Results"][0]["Node"]["Datacenter"] == datacenter


@pytest.mark.ci
@pytest.mark.parametrize(
    ("body", "status", "text"),
    [
        (b"", 400, "Failed to parse body: EOF"),
        (b"[", 400, "Failed to parse body: unexpected EOF"),
        (b"{}", 400, "Failed to parse body: Expected `array`, got `object`"),
        (b'[{"KV":{"Odd":1}}]', 400, 'Failed to parse body: json: unknown field "Odd"'),
        (b'[{"KV":{"Value":"?"}}]', 400, "Failed to parse body: Invalid base64 encoded string at `[0].KV.Value`"),
        (
            b'[{"KV":{"Verb":"set","Key":"a","Flags":%d}}]' % 2**64,
            400,
            "Failed to parse body: Flags exceeds the limit of 18446744073709551615",
        ),
        (b'[{"Check":{"Verb":"set","Check":{"Status":"odd"}}}]', 400, "Invalid check status: 'odd'"),
        (b"[%b]" % b",".join([b'{"KV":{"Verb":"get","Key":"a"}}'] * 129), 413, "Transaction contains too many operations (129 > 128)"),
    ],
)
async def test_a_bad_body_is_refused_with_its_fault(world: World, body: bytes, status: int, text: str) -> None:
    response = await world.put("/v1/txn", body)
    assert (response.status, response.text) == (status, text)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("fields", "stored"),
    [
        ({"Value": "eA==\n"}, b"x"),
        ({"Value": "e\r\nA=\n="}, b"x"),
        ({"Value": [120, 121]}, b"xy"),
        ({"Value": "eA==", "Namespace": "default", "Partition": ""}, b"x"),
        *(({"Value": value}, None) for value in ("eA", "e A==", "eA== ", "eA==eA==", "-_-_", "eHh4=", "====", "ü", [256])),
        ({"Value": "eA==", "Namespace": "one"}, None),
    ],
)
async def test_a_value_has_the_forms_that_consul_takes_and_its_scope_is_not_dropped(world: World, fields, stored) -> None:
    response = await world.put("/v1/txn", json.dumps([{"KV": {"Verb": "set", "Key": "k", **fields}}]))
    record = world.hub.state.store.keys.get(b"k")
    assert (response.status, record and record.value) == (200 if stored else 400, stored)


@pytest.mark.parametrize(("partition", "status"), [("default", 200), ("other", 400)])
async def test_a_node_may_name_only_the_default_partition(world: World, partition: str, status: int) -> None:
    node = {"Node": "ext", "Address": "127.0.0.1", "Partition": partition, "PeerName": ""}
    assert (await world.put("/v1/txn", json.dumps([{"Node": {"Verb": "set", "Node": node}}]))).status == status
