"""The figures behind the charts of the web console."""

from rostra.gateway.traffic import BUCKET_S, BUCKETS, SAMPLES_PER_S, Traffic, TrafficBucket
from tests.support.waiting import until


class Clock:
    now = 1000.0

    def __call__(self):
        return self.now


def test_steps_cover_the_time_that_is_known_and_a_quiet_one_has_no_latency():
    traffic = Traffic(clock := Clock())
    traffic.tally.errors, traffic.tally.latencies_s = 2, [number / 1000 for number in range(40, 0, -1)]
    traffic.report(40)
    traffic.report(3)
    assert traffic.buckets() == []
    clock.now += 2 * BUCKET_S
    assert traffic.buckets() == [TrafficBucket(43, 2, 21.0, 39.0), TrafficBucket(0, 0, None, None)]


def test_old_steps_are_dropped_and_a_busy_gateway_times_few_requests():
    traffic = Traffic(clock := Clock())
    for number in range(3 * BUCKETS):
        traffic.report(1000 * SAMPLES_PER_S + number)
        clock.now += BUCKET_S
    assert [step.requests - 1000 * SAMPLES_PER_S for step in traffic.buckets()] == list(range(2 * BUCKETS, 3 * BUCKETS))
    assert len(traffic._buckets) <= BUCKETS + 1
    assert traffic.tally.stride > 1000
    traffic.report(0)
    assert traffic.tally.stride == 1


async def test_errors_are_counted_and_blocking_queries_are_not_timed(world, monkeypatch):
    listener = world.role.listener
    monkeypatch.setattr(listener, "_update_metrics", lambda: None)
    index = (await world.get("/v1/catalog/nodes")).index
    connection = await world.connect()
    connection.send("GET", f"/v1/catalog/nodes?index={index}")
    await until(lambda: world.blocked == 1)
    world.hub.register("n2", "web")
    await connection.receive()
    assert (await world.get("/v1/kv/missing")).status == 404
    monkeypatch.setattr(world.keys, "list", None)
    assert (await world.get("/v1/kv/?keys&limit=1")).status == 500
    assert (len(listener.tally.latencies_s), listener.tally.errors) == (3, 1)

    type(listener)._update_metrics(listener)
    listener.traffic._started_at -= BUCKET_S
    steps = (await world.get("/v1/console/traffic")).json["steps"]
    assert [(step["requests"], step["errors"], step["p95_ms"] > 0) for step in steps if step["requests"]] == [(4, 1, True)]
    assert (await world.get("/v1/console/traffic?dc=dc2")).status == 400
