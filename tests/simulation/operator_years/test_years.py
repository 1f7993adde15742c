"""An operator's years keep the rules. ``ROSTRA_YEARS_SEEDS=FIRST:NAME_TERMINATOR`` chooses other seeds."""

import os

import pytest

from tests.support.sizes import sized

from . import sequences
from .rules import GAINS, RETURNS, Broken
from .sequences import draw, report, run, shrink
from .years import Years

SEEDS = range(*map(int, os.environ.get("ROSTRA_YEARS_SEEDS", sized("0:30", full="0:500")).split(":")))
REGRESSIONS = [
    "begin 1, rotate authority, save, lose-all removed",
    "begin 3, steal s3",
    "begin 1, off s1, on s1",
    "begin 1, off c1, rotate authority, invite client",
    "begin 1, remove c1, wait 40, init-again",
    "begin 1, off c1, admit c2, rotate authority, rotate gossip-key, admit s2, lose-all rejoin",
    "begin 1, save, invite policy, restore first, admit c2, grant c1, lose-all removed",
    "begin 1, invite policy, save, delete-policy, restore first, grant c1, lose-disk c1",
    "begin 1, restore newest, restore newest, grant c1, lose-all removed",
    "begin 1, scale 3, cut-replica, rotate authority, wait 100, rotate all, scale 3, remove-replica",
    "begin 1, save, lose-all anew, restore first, lose-all moved, admit c2",
    "begin 1, lose-backup cut, lose-backup deleted, lose-all rejoin",
    "begin 1, off c1, rotate authority, damage c1 admission/authority.pem zeros, damage s1 admission/node.json cut",
]
"""Sequences that have broken a rule, with a fault of an earlier version or a planted one."""


@pytest.mark.parametrize("seed", SEEDS)
def test_a_drawn_sequence_keeps_the_rules(seed):
    if failure := report(seed):
        pytest.fail(failure, pytrace=False)


@pytest.mark.parametrize("commands", REGRESSIONS)
def test_a_sequence_that_has_failed_keeps_the_rules(commands):
    run(commands.split(", "))


def test_the_draw_has_every_command():
    drawn = {command.split()[0].replace("-", "_") for seed in range(100) for command in draw(seed)}
    assert drawn == {name for name in vars(Years) if not name.startswith(("_", "check_"))} - {"do", "finish", "settle"}


def test_shrinking_keeps_only_what_breaks_the_same_rule(monkeypatch):
    def failure_of(commands):
        text = ", ".join(commands)
        return None if "off c1 &" not in text else Broken(RETURNS if "revoke" in text else GAINS, text)

    monkeypatch.setattr(sequences, "failure_of", failure_of)
    drawn = ["begin 3", "save &", "off c1 &", "export", "revoke &", "wait 40"]
    assert shrink(drawn, failure_of(drawn))[0] == ["begin 1", "off c1 &", "revoke"]
