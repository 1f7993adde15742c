"""What statsd gets of counters, gauges and samples."""

import math
import socket
from collections.abc import Iterator
from contextlib import suppress

import pytest

from rostra.common.telemetry import consul_names
from rostra.common.telemetry.consul_names import ConsulMetrics, MetricKind
from rostra.common.telemetry.statsd import DATAGRAM_BYTES, FAILURES, SAMPLES_SENT, Statsd, StatsdSettings
from rostra.config import load
from rostra.errors import ConfigError


@pytest.fixture
def group(monkeypatch: pytest.MonkeyPatch) -> ConsulMetrics:
    monkeypatch.setattr(consul_names, "GROUPS", [])
    return ConsulMetrics({kind.value: (kind, "") for kind in MetricKind})


@pytest.fixture
def server() -> Iterator[socket.socket]:
    with socket.socket(type=socket.SOCK_DGRAM) as made:
        made.bind(("127.0.0.1", 0))
        made.setblocking(False)
        yield made


async def sent(sender: Statsd, server: socket.socket) -> list[str]:
    await sender.send()
    lines = []
    with suppress(BlockingIOError):
        while datagram := server.recv(65536):
            assert len(datagram) <= DATAGRAM_BYTES
            lines += datagram.decode().splitlines()
    return lines


async def test_each_period_has_what_is_new_and_no_unknown_value(group: ConsulMetrics, server: socket.socket) -> None:
    sender = Statsd(StatsdSettings(statsd_address=f":{server.getsockname()[1]}", hostname="h"))
    group.count("counter", 3)
    group.set("gauge", -2)
    group.observe("sample", 0.0015)
    assert await sent(sender, server) == [
        "consul.counter:3|c",
        "consul.h.gauge:0|g",
        "consul.h.gauge:-2.000000|g",
        "consul.sample:1.500000|ms",
    ]
    group.count("counter")
    group.set("gauge", math.nan)
    assert await sent(sender, server) == ["consul.counter:1|c"]
    for _ in range(10_000):
        group.observe("sample", 0.002)
    assert await sent(sender, server) == [f"consul.sample:2.000000|ms|@{SAMPLES_SENT / 10_000:f}"] * SAMPLES_SENT


@pytest.mark.usefixtures("group")
async def test_a_missing_server_is_counted_and_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    sender, failures = Statsd(StatsdSettings(dogstatsd_address="unix:///nowhere/dsd.socket")), FAILURES.labels("dogstatsd")._value
    before = failures.get()
    await sender.send()
    await sender.send()
    assert (failures.get() - before, caplog.text.count("failed to send metrics")) == (2, 1)


def test_the_longest_rule_decides() -> None:
    settings = StatsdSettings(prefix_filter=["+a.b.c", "-a", "+a.b", "-a.b", "z"])
    assert [settings.allows(name) for name in ("a.b.c", "a.b", "a.x", "z")] == [True, False, False, True]


@pytest.mark.parametrize(
    "line", ['statsd_address = "host"', 'dogstatsd_addr = "h:99999"', 'metrics_prefix = "1 a"', 'dogstatsd_tags = ["|"]']
)
def test_a_wrong_setting_is_named(line: str) -> None:
    with pytest.raises(ConfigError, match=f"telemetry.{line.split()[0]}: "):
        load(["-dev", f"-hcl=telemetry {{ {line} }}"], {})
