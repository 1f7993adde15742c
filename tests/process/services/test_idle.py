"""What the separate services do without requests."""

import re
from collections import Counter

import pytest

from tests.support.waiting import eventually

from ..harness.defaults import SOON_S
from ..harness.deployment import dev_services

pytestmark = [pytest.mark.process, pytest.mark.ci]


def unary_calls(services):
    text = services.api.get("/v1/agent/metrics?format=prometheus").text
    calls = Counter()
    for labels, count in re.findall(r"^rostra_rpc_seconds_count\{(.*)\} (\S+)", text, re.MULTILINE):
        found = dict(re.findall(r'(\w+)="([^"]*)"', labels))
        calls[f"{found['service'].rpartition('.')[2]}/{found['method']}"] += float(count)
    return calls


def test_idle_services_do_not_poll_each_other(tmp_path):
    def is_quiet():
        before = unary_calls(services)
        assert any(method.startswith("ConsensusService/") for method in before), before
        index = services.api.get("/v1/kv/absent").headers["X-Consul-Index"]
        services.api.get(f"/v1/kv/absent?index={index}&wait=4s")
        calls = unary_calls(services) - before
        return max(calls.values(), default=0) < 3

    with dev_services(tmp_path) as services:
        services.start()
        eventually(is_quiet, SOON_S, "no method is called every second")
