"""Writes and reads at all servers while one fault follows the other.

``ROSTRA_ETCD_FAULTS=all`` adds those that take long, and goes through all of them several times as ``ROSTRA_ETCD_ROUNDS`` says.
"""

import os
import time
from pathlib import Path

import pytest

from tests.support.pressure import stretched

from .cluster import both
from .faults import FAULTS
from .traffic import Traffic

ALL = os.environ.get("ROSTRA_ETCD_FAULTS") == "all"
ROUNDS = int(os.environ.get("ROSTRA_ETCD_ROUNDS", "1"))

pytestmark = [pytest.mark.guard, pytest.mark.process, pytest.mark.interop("etcd", "etcdctl"), pytest.mark.timeout(300 * ROUNDS)]

WHOLE_LOG = "-hcl=raft_snapshot_threshold = 100000000"
QUOTA_BYTES = 64 << 20


def test_nothing_is_lost_doubled_or_stale_and_no_server_waits_longer_than_it_must(tmp_path: Path) -> None:
    with both(tmp_path, [WHOLE_LOG], QUOTA_BYTES) as (etcd, servers):
        with Traffic(servers) as traffic:
            for name, fault in [*FAULTS.items()] * ROUNDS:
                if not (fault.is_quick or ALL) or (etcd.user and name.startswith("etcd switches")):
                    continue
                began = time.monotonic()
                victim = fault.happens(etcd, servers)
                traffic.wait_for_answers()
                gaps = [gap for server, gap in traffic.gaps(began).items() if server != victim]
                writes_s, reads_s = (max(each) for each in zip(*gaps, strict=True))
                print(f"{name}: {writes_s:.2f} s without writes, {reads_s:.2f} s without reads")
                if ALL:  # a measurement manually, on a quiet machine
                    assert writes_s < stretched(fault.writes_s), name
                    assert reads_s < stretched(fault.reads_s), name
        print(f"{traffic.check()} calls were answered, and {traffic.failed} writes were refused or have an unknown outcome")
