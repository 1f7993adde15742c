"""A sample of the failure matrix. ``.ci/run matrix`` runs all cells."""

import subprocess
import sys

import pytest

from tests.support.pressure import stretched
from tests.support.tiers import TESTS

from ..harness.lan import reason_against
from .cells import all_cells

pytestmark = [pytest.mark.ci, pytest.mark.guard]

SAMPLE = (
    "leader gossip cut both ways with all members",
    "leader consensus cut to own catalog",
    "follower catalog moved",
    "gateway cut both ways with every consensus",
)


@pytest.mark.timeout(600)
@pytest.mark.interop("haproxy", "dnsmasq", "iptables")
def test_the_guarantees_hold_in_a_sample_of_cells(tmp_path_factory):
    if reason := reason_against():
        pytest.skip(reason)
    assert set(SAMPLE) <= set(map(str, all_cells()))
    options = [f"--slack={stretched(1.0)}", f"--logs={tmp_path_factory.mktemp('m')}"]  # a short path, for Unix sockets
    assert subprocess.call([sys.executable, "-m", "tests.process.matrix", "|".join(SAMPLE), *options], cwd=TESTS.parent) == 0
