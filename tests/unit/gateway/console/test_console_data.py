"""``/v1/console``: the servers' answers as JSON."""

import re

import pytest

from rostra.errors import Unavailable
from rostra.v1 import common_pb2, dns_pb2
from rostra.v1 import console_pb2 as console

META = common_pb2.ReadMeta(index=7, known_leader=True)
SUMMARY = console.ListSummary(meta=META, now_ms=1000, total=3, matching=2, counts=console.StateCounts(passing=2, critical=1), next="b")
LIST = {
    "index": 7,
    "known_leader": True,
    "now_ms": 1000,
    "total": 3,
    "matching": 2,
    "counts": {"passing": 2, "warning": 0, "critical": 1, "maintenance": 0},
    "next": "b",
    "hidden": [],
}


async def test_keys_that_the_servers_do_not_list_are_hidden(world):
    world.console.show(console.ListLocksResponse(meta=META, hides_keys=True))
    found = (await world.get("/v1/console/locks")).json
    assert (found["hidden"], "hides_keys" in found) == (["key"], False)


async def test_a_service_is_shown_with_all_its_fields(world):
    tags = [console.TagCount(tag="<eu>", instances=3)]
    row = console.ServiceHealth(name="web", state=console.HEALTH_STATE_CRITICAL, instances=console.StateCounts(critical=3), tags=tags)
    world.console.show(console.ListServiceHealthResponse(summary=SUMMARY, rows=[row]))
    response = await world.get("/v1/console/services?q=we&state=critical&tag=eu&sort=latest&after=a&limit=9")
    assert response.json == LIST | {
        "rows": [
            {
                "name": "web",
                "state": "critical",
                "instances": {"passing": 0, "warning": 0, "critical": 3, "maintenance": 0},
                "tags": [{"tag": "<eu>", "instances": 3}],
                "since_ms": 0,
                "reason": "",
                "reason_count": 0,
                "failing_in_maintenance": 0,
            }
        ]
    }
    assert b"<" not in response.body
    assert world.console.asked[0].window == console.Window(query="we", state=3, tag="eu", sort="latest", after="a", limit=9)


async def test_the_present_state_is_asked_for_also_without_a_leader(world):
    await world.get("/v1/console/nodes?node=n1")
    assert world.console.asked[0].read == common_pb2.ReadOptions(consistency=common_pb2.CONSISTENCY_STALE)
    assert world.console.asked[0].node == "n1"


async def test_another_datacenter_is_asked_there(world):
    assert (await world.get("/v1/console/services?dc=DC2")).status == 200
    assert world.console.asked[0].header.datacenter == "dc2"
    response = await world.get("/v1/console/services?dc=dc9")
    assert (response.status, response.text) == (500, "No path to datacenter")


def instance(name: str, node: str = "n1") -> console.InstanceHealth:
    return console.InstanceHealth(id=name, service="web", node=node, meta={"v": "1"}, checks=[console.CheckHealth(id="c", state=1)])


async def test_an_instance_says_whether_it_is_in_dns(world):
    world.console.show(console.ListInstancesResponse(summary=SUMMARY, rows=[instance("web-1"), instance("web-2")]))
    name = dns_pb2.InstanceName(node="n1", id="web-2")
    world.explanations.explained["n1", "web-2"] = dns_pb2.Explanation(instance=name, reason="critical", detail="http")
    found = (await world.get("/v1/console/instances?service=web")).json
    assert [row["dns"] for row in found["rows"]] == [None, {"answered": False, "reason": "critical", "detail": "http"}]
    assert (found["dns_name"], found["dns_ttl_s"], found["dns_answered"]) == ("web.service.consul", 5, 2)
    assert (await world.get("/v1/console/instances?service=web&dc=dc2")).json["dns_name"] == "web.service.dc2.consul"
    assert found["rows"][0]["meta"] == {"v": "1"}
    assert found["rows"][0]["checks"][0]["state"] == "passing"


async def test_instances_are_shown_when_dns_does_not_answer(world):
    world.console.show(console.ListInstancesResponse(summary=SUMMARY, rows=[instance("web-1")]))
    world.explanations.failure = Unavailable("no")
    found = (await world.get("/v1/console/instances?node=n1")).json
    assert (found["rows"][0]["dns"], found["dns_name"], found["dns_ttl_s"], found["dns_answered"]) == (None, "", 0, 0)


async def test_changes_are_counted_back_from_now(world, monkeypatch):
    monkeypatch.setattr("time.time_ns", lambda: 1_000_000_000_000)
    row = console.Change(index=9, time_ms=5, kind=console.CHANGE_KIND_CHECK, before=1, after=3, count=1)
    world.console.show(console.ListChangesResponse(meta=META, now_ms=6, reaches_ms=1, rows=[row], next=3, per_step=[0, 1]))
    found = (await world.get("/v1/console/changes?last=10m&kind=check&q=x&service=web&node=n1&before=12")).json
    assert (found["rows"][0]["kind"], found["rows"][0]["before"], found["rows"][0]["after"]) == ("check", "passing", "critical")
    assert (found["index"], found["next"], found["per_step"]) == (7, 3, [0, 1])
    asked = world.console.asked[0]
    assert (asked.since_ms, asked.kind, asked.query, asked.service, asked.node, asked.before_index) == (
        400_000,
        4 - 1,
        "x",
        "web",
        "n1",
        12,
    )


async def test_the_next_part_of_the_locks_begins_after_any_key(world):
    key = "a/%ж".encode() + b"\xff"
    world.console.show(console.ListLocksResponse(meta=META, rows=[console.Lock(key=key)], next=key))
    found = (await world.get("/v1/console/locks")).json
    assert found["rows"][0]["key"] == "a/%ж\ufffd"
    await world.get("/v1/console/locks?after=" + found["next"].replace("%", "%25"))
    assert world.console.asked[-1].after == key


async def test_the_other_requests_are_passed_on(world):
    world.console.show(console.FindResponse(meta=META, hits=[console.Hit(kind="node", name="n1")]))
    assert (await world.get("/v1/console/find?q=n&limit=3")).json["hits"][0]["name"] == "n1"
    assert (await world.get("/v1/console/impact?node=n1")).json["services"] == []
    assert (await world.get("/v1/console/history?service=web&last=6h&node=n1&id=web-1")).json["steps"] == []
    find, impact, history = world.console.asked
    assert (find.query, find.limit, impact.node, history.last_ms, history.id) == ("n", 3, "n1", 6 * 3_600_000, "web-1")


@pytest.mark.ci
@pytest.mark.parametrize(
    ("target", "name"),
    [
        ("services?limit=0", "limit"),
        ("services?limit=1001", "limit"),
        ("nodes?limit=x", "limit"),
        ("services?sort=up", "sort"),
        ("services?state=red", "state"),
        ("instances", "service or node"),
        ("changes?last=10", "last"),
        ("changes?last=-1s", "last"),
        ("changes?last=10m&since=3", "since and last"),
        ("changes?since=x", "since"),
        ("changes?until=-1", "until"),
        ("changes?before=99999999999999999999", "before"),
        ("changes?kind=acl", "kind"),
        ("history", "service"),
        ("history?service=web&last=25h", "last"),
        ("history?service=web&id=web-1", "node and id"),
        ("impact", "node"),
        ("find", "q"),
        ("find?q=a&limit=101", "limit"),
        ("locks?limit=9999", "limit"),
    ],
)
async def test_a_bad_parameter_is_named(world, target, name):
    response = await world.get(f"/v1/console/{target}")
    assert response.status == 400
    assert re.search(rf"parameters? {name}[ :]", response.text)
    assert world.console.asked == []
