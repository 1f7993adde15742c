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
