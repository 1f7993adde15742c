"""How long a published read index counts (docs/design/processes.md#hints)."""

import math
from unittest.mock import Mock

import pytest

from rostra.consensus.core.timing import scaled_timing
from rostra.consensus.raft.driver import Consensus
from rostra.consensus.storage.snapshots import MemorySnapshots
from rostra.consensus.storage.storage import MemoryStore


@pytest.mark.parametrize(("lease_end", "deadline"), [(100.25, 100.25), (math.inf, 101.0)])
def test_a_hint_ends_with_the_lease_and_after_a_second(lease_end, deadline, monkeypatch):
    hint = Mock(process_id="own", take_reads=lambda: 0)
    server = Consensus(
        node_id="n1", store=MemoryStore(), snapshots=MemorySnapshots(), timing=scaled_timing(1), clock=lambda: 100.0, hint=hint
    )
    monkeypatch.setattr(type(server.core), "read_hint", lambda *_: (7, lease_end))
    server.publish_hint()
    hint.publish.assert_called_once_with(7, deadline, "own", 7)
