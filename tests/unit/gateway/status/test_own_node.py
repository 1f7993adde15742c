"""``rostra status`` shows what the leader has concluded about the node."""

import pytest

from rostra.common.model.catalog import UNCHECKED_OUTPUT, Check, HealthStatus, Service
from rostra.gateway.status.own_node import FAILED, MISSING_LOCAL, OUTDATED, own_node_verdicts

ALIVE = Check("n1", "serfHealth", "", HealthStatus.PASSING)
RESULT = Check("n1", "web", "", HealthStatus.CRITICAL, type="tcp")


@pytest.mark.parametrize(
    ("entries", "tags", "expected"),
    [
        ([ALIVE, RESULT], {}, {}),
        ([Check("n1", "serfHealth", "", output="Agent not live or unreachable")], {}, {"network": FAILED}),
        ([Check("n1", "serfHealth", "", output=UNCHECKED_OUTPUT)], {}, {"services": OUTDATED}),
        ([ALIVE, Check("n1", "_node_unchecked", "")], {}, {"services": OUTDATED}),
        ([ALIVE, RESULT], {"local": "unknown"}, {"services": MISSING_LOCAL}),
        ([ALIVE, Service("web", "web")], {"local": "unknown"}, {}),
        ([ALIVE, Service("web", "web")], {"local": "likely"}, {"services": MISSING_LOCAL}),
    ],
)
def test_each_reason_has_its_subject(entries, tags, expected):
    assert own_node_verdicts(entries, tags) == expected


def test_maintenance_is_mentioned_and_is_no_failure():
    of_node = Check("n1", "_node_maintenance", "", notes="new\ndisk" + "!" * 5000)
    of_instances = [Check("n1", f"_service_maintenance:{name}", "", service_id=name) for name in "abcd"]
    found = own_node_verdicts([ALIVE, of_node, *of_instances], {})
    assert {subject: each.state for subject, each in found.items()} == {"maintenance": "passing"}
    text = found["maintenance"].text
    assert ('Reason: "new disk!' in text, "a, b, c and 1 more" in text, len(text) < 500) == (True, True, True)
    assert "This node" not in own_node_verdicts([ALIVE, *of_instances], {})["maintenance"].text
