"""The metrics of the release. The generated reference has their labels, and two servers show which are really served."""

import httpx
import pytest
from prometheus_client.parser import text_string_to_metric_families

from ..deploy.previous import ROOT
from ..harness.defaults import SOON_S
from ..harness.deployment import HOST, durable_agent
from ..harness.http import PLAIN
from .facts import assert_eventually_kept
from .release import names_in, rows

pytestmark = [pytest.mark.ci, pytest.mark.process]


def documented_facts(tree):
    for name, kind, labels, _ in rows((tree / "docs/reference/metrics.md").read_text()):
        yield *names_in(name), "is a", kind.strip()
        yield from ((*names_in(name), "has the label", label) for label in names_in(labels))


def served_facts(server):
    responses = {
        "the metrics port": httpx.get(f"http://{HOST}:{server.metrics_ports['agent']}/metrics", timeout=SOON_S, **PLAIN),
        "the HTTP API": server.api.get("/v1/agent/metrics?format=prometheus"),
    }
    for source, response in responses.items():
        for family in text_string_to_metric_families(response.text):
            yield from ((each.name, "is a", family.type, "at", source) for each in (family, *family.samples))
    record = server.api.get("/v1/agent/metrics").json()
    yield from ((each["Name"], "is in the JSON of", kind) for kind in ("Gauges", "Counters", "Samples") for each in record[kind])


def test_each_released_metric_keeps_its_name_type_and_labels(release, start_both):
    # With a first index, both load a snapshot. JSON has no lastRestoreDuration before that.
    old, new = start_both(durable_agent, "-hcl=raft_first_index = 1000")
    released = {*documented_facts(release), *served_facts(old)}
    assert released >= {("rostra_rpc_seconds", "has the label", "method"), ("rostra_role_ready", "is a", "gauge", "at", "the metrics port")}
    assert_eventually_kept("metric", lambda: released, lambda: {*documented_facts(ROOT), *served_facts(new)})
