"""The process reference's table "While it is down" is true, and the fallback to other servers makes nothing worse."""

import pytest

from ..pages.journey_scene import FIVE
from .launch import MARKS, play

pytestmark = MARKS

FAULTS = ("killed", "frozen")
ETCD = pytest.mark.interop("etcd")
MODULE = "outages"


@pytest.mark.parametrize("mode", ["one", "secure one", pytest.param("etcd", marks=ETCD)])
def test_each_cell_for_one_server(mode, tmp_path):
    play(tmp_path, mode, [f"cell {role} {fault}" for role in FIVE for fault in FAULTS], MODULE)


@pytest.mark.parametrize("position", ["leader", "follower"])
@pytest.mark.parametrize("mode", ["three", "secure", pytest.param("etcd three", marks=ETCD), "old_peers"])
def test_each_cell_for_three_servers(mode, position, tmp_path):
    cells = [f"cell {role} {fault} {position}" for role in FIVE for fault in FAULTS]
    if mode == "old_peers":
        mode, cells = "three", [mode, *cells]
    play(tmp_path, mode, cells, MODULE)


@pytest.mark.parametrize("mode", ["three", pytest.param("etcd three", marks=ETCD)])
def test_an_idle_service_falls_back(mode, tmp_path):
    faults = ("catalog frozen", "consensus frozen", "consensus killed")
    play(tmp_path, mode, [f"unused {fault} {position}" for fault in faults for position in ("leader", "follower")], MODULE)


@pytest.mark.parametrize("sequence", ["one: catalog_restart", "three: large_fallback killed, large_fallback frozen"])
def test_dns_at_the_limits_of_preloading(sequence, tmp_path):
    mode, steps = sequence.split(": ")
    play(tmp_path, mode, steps.split(", "), MODULE)


@pytest.mark.ci
def test_a_sample_of_cells(tmp_path):
    play(tmp_path, "three", ["cell catalog frozen follower", "cell consensus killed follower"], MODULE)


@pytest.mark.parametrize("steps", ["switches hints", "switches none", "mistyped_catalog, stall, many_reads", "firewall", "second_cluster"])
def test_what_must_keep_working(steps, tmp_path):
    play(tmp_path, "three", steps.split(", "), MODULE)
