"""After any operation on one container, a node serves its own cluster's data, or refuses and says why. Then it recovers.

``ROSTRA_FAULTS_SEEDS=1,2`` chooses other random sequences. The containers' logs stay in the test's directory.
"""

import itertools
import os
import random

import pytest

from ..pages.journey_scene import FIVE
from .launch import MARKS, play

pytestmark = MARKS

STRANGERS = ("namesake", "other")
OPERATIONS = {
    "move": [FIVE],
    "rename": [],
    "swap": [FIVE[:2], FIVE[2:]],
    "start_first": [FIVE],
    "double": [FIVE, ("removed", "succeeds")],
    "lose": [FIVE],
    "older_volume": [[role for role in FIVE if role != "consensus"]],  # a Raft server must not forget what it has acknowledged
    "foreign_volume": [FIVE, STRANGERS],
    "returns": [FIVE],
    "wrong_name": [FIVE[:3], STRANGERS],
}
"""The choices for each argument."""
STEPS = [" ".join(words) for name, choices in OPERATIONS.items() for words in itertools.product([name], *choices)]
IN_CI = [
    "one: move gossip, start_first dns, double gateway, lose consensus, lose gossip",
    "one: wrong_name catalog namesake, foreign_volume gateway namesake, restore",
]
FIXED = [
    "one: rename, double gateway gossip, returns gateway freeze, returns consensus, foreign_volume gateway other",
    "one: without_gossip, plain_gateways, older_volume consensus",
    "one: empty_volumes, power_cut",
    "one: linearizable double consensus, linearizable returns consensus, linearizable returns consensus freeze",
    "one: linearizable unused_successor, double gossip, returns gossip",
    "three: linearizable double consensus succeeds, linearizable returns consensus, linearizable returns consensus freeze",
    "released: upgrade, downgrade",
    "three: lose consensus, other_catalog, quorum_loss, restore, restore leave",
    "secure: move gossip, lose consensus, restore",
    "one: rebuild running, rebuild late, second_dns_of_rebuilt_server",
    "acl one: rebuild running, restore, restore reboot, real_volume_returns",
    "three: rebuild running, critical_node_waits_for_checker, refused_leave",
    "one: names_lead_to_copy, renamed_client",
    "one: restore leave, restore leave_without_consensus, healthy_leave, real_volume_returns",
    "secure one: new_node_key, healthy_leave, forgotten consensus, restore",
    "one: cached_gossip_name, restart_without_gateway, slow_replacement consensus, switch_back",
    "one: forgotten gateway, forgotten consensus, rollback consensus",
    pytest.param("etcd: move gossip, double consensus, etcd_rollback", marks=pytest.mark.interop("etcd")),
]


@pytest.mark.parametrize("sequence", [*(pytest.param(each, marks=pytest.mark.ci) for each in IN_CI), *FIXED])
def test_a_fixed_sequence(sequence, tmp_path):
    mode, steps = sequence.split(": ")
    play(tmp_path, mode, steps.split(", "))


@pytest.mark.parametrize("seed", os.environ.get("ROSTRA_FAULTS_SEEDS", "1").split(","))
@pytest.mark.parametrize("mode", ["one", "three", "secure"])
def test_a_random_sequence(mode, seed, tmp_path):
    play(tmp_path, mode, random.Random(f"{mode} {seed}").sample(STEPS, 6))
