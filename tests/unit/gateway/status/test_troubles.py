"""The verdicts about troubles, and the gossip tag that carries them."""

from pathlib import Path

import pytest

from rostra.common.model.members import MemberStatus
from rostra.common.model.processes import NodeProcess, ProcessState
from rostra.common.model.troubles import KINDS, MAX_TAG_CHARACTERS, Trouble, trouble_tag, troubles_in
from rostra.gateway.status import verdicts
from rostra.gateway.status.troubles import APPLICATION_KINDS, HEALTHY_TEXTS, Observations, rejection_verdict, trouble_verdicts
from tests.unit.gateway.console.servers import with_tags

ROOT = Path(__file__).parents[4]


def judged(*own, members=(), hidden=(), lack=None):
    processes = [NodeProcess("gossip", ("gossip",), ProcessState.RUNNING, troubles=own)]
    return trouble_verdicts(Observations("here", processes, members, lambda name: name not in hidden, lack))


def not_passing(found):
    return {subject: verdict.state for subject, verdict in found.items() if verdict.state != "passing"}


@pytest.mark.ci
@pytest.mark.parametrize("name", KINDS)
def test_each_kind_is_named_here_and_if_it_is_gossiped_at_every_other_node(name):
    kind = KINDS[name]
    here = judged(Trouble(name, details="By 7 s."))
    assert not_passing(here) == {kind.subject: "critical" if kind.is_critical else "warning"}
    assert (here[kind.subject].text, here[kind.subject].advice) == (f"here: {kind.text} By 7 s.", kind.advice)
    there = judged(members=[with_tags("far", trouble=trouble_tag([Trouble(name)]))])
    if name in APPLICATION_KINDS:
        assert (not_passing(there), f"far: {verdicts.sentences_of(kind.text)[0]}" in there["elsewhere"].text) == ({}, True)
    else:
        assert not_passing(there) == ({kind.subject: "warning"} if kind.is_gossiped else {})
        assert (there[kind.subject].text == f"far: {kind.text}") == kind.is_gossiped


def test_a_deleted_application_token_is_a_warning_only_on_its_own_node():
    members = [with_tags("here", trouble="token_gone"), with_tags("far", trouble="token_gone,clock_off")]
    found = trouble_verdicts(Observations("here", (), members, lambda name: True, None))
    assert not_passing(found) == {"access": "warning", "clock": "warning"}
    assert ("far" in found["access"].text, "far: The token" in found["elsewhere"].text) == (False, True)


def test_only_a_refusal_of_the_node_is_reported_without_permissions_and_only_in_fixed_words():
    def reported(*own):
        return rejection_verdict([NodeProcess("gossip", ("gossip",), ProcessState.RUNNING, troubles=own)])

    assert reported(Trouble("name_taken")) is None
    assert reported(Trouble("no_member", details="The folder is /secret.")).text == KINDS["no_member"].text


def test_each_subject_has_a_title_in_the_console():
    words = (ROOT / "gateway/rostra/gateway/console/static/words.js").read_text()
    assert all(f'"status.{subject}"' in words for subject in (*HEALTHY_TEXTS, "elsewhere", "maintenance"))


def test_the_claimed_name_is_shown_only_to_a_token_that_may_read_that_node():
    trouble = Trouble("namesake", "web,1:é", "web,1:é is at 10.0.0.1.")
    reporting = [with_tags("s1", trouble=trouble_tag([trouble]))]
    assert "(affected: web,1:é)." in judged(members=reporting)["identity"].text
    found = judged(trouble, members=reporting, hidden=[trouble.about])["identity"]
    assert found.state == "warning"
    assert "web" not in found.text


def test_a_kind_is_reported_once_for_all_nodes_that_report_it():
    text = judged(Trouble("namesake", "web", "Both answer."), members=[with_tags("web", trouble="namesake:web")])["identity"].text
    assert text == f"here, web: {KINDS['namesake'].text.removesuffix('.')} (affected: web). Both answer."


def test_two_problems_about_one_node_both_keep_its_name():
    names = [name for name, kind in KINDS.items() if kind.subject == "identity"][:2]
    text = verdicts.without_repeats(judged(*(Trouble(name, "web") for name in names))["identity"]).text
    assert text.count("(affected: web).") == 2


@pytest.mark.parametrize(
    ("details", "shown"),
    [
        (["The disk is full."] * 2, "The disk is full."),
        (["For 59s. It is full.", "For 1m5s. It is full.", "For 7s. It is slow."], "For 1m5s. It is full. It is slow."),
        (["Port 8500 is in use.", "Port 8600 is in use."], "Port 8500 is in use. Port 8600 is in use."),
    ],
)
def test_details_that_several_processes_report_are_shown_once_with_the_longest_duration(details, shown):
    text = judged(*(Trouble("clock_off", details=each) for each in details))["clock"].text
    assert text == f"here: {KINDS['clock_off'].text} {shown}"


def test_durations_about_different_nodes_are_both_shown():
    text = judged(Trouble("namesake", "web", "For 5s."), Trouble("namesake", "db", "For 9s."))["identity"].text
    assert text.endswith(" For 9s. For 5s.")


def test_many_nodes_are_counted():
    text = judged(members=[with_tags(f"n{number:04}", trouble="clock_off") for number in range(2000)])["clock"].text
    assert text.startswith("n0000, n0001, n0002 and 1,997 more: ")


def test_tags_of_dead_members_and_the_own_old_tag_do_not_count():
    assert not not_passing(
        judged(members=[with_tags("far", MemberStatus.FAILED, trouble="clock_off"), with_tags("here", trouble="clock_off")])
    )


@pytest.mark.parametrize("value", ["of_a_later_version", ":", "a:%ff%", ",,b:c:d"])
def test_a_kind_that_this_version_does_not_know_is_not_well(value):
    assert not_passing(judged(members=[with_tags("far", trouble=value)])) == {"progress": "warning"}


def test_what_could_not_be_seen_is_unknown_but_hides_no_trouble():
    found = judged(Trouble("clock_off"), lack=verdicts.query_failed("gossip does not respond"))
    assert not_passing(found) == dict.fromkeys(HEALTHY_TEXTS, "unknown") | {"clock": "warning"}


def test_the_tag_stays_short_and_loses_warnings_first():
    def in_tag(names):
        tag = trouble_tag(Trouble(name, "n" * 200) for name in names)
        assert len(tag) <= MAX_TAG_CHARACTERS
        return [each.kind for each in troubles_in({"trouble": tag})]

    gossiped = {name: kind for name, kind in KINDS.items() if kind.is_gossiped}
    some = sorted(gossiped)[:8]
    assert sorted(in_tag(some)) == some
    kept = [KINDS[name].is_critical for name in in_tag(KINDS)]
    assert kept == sorted((kind.is_critical for kind in gossiped.values()), reverse=True)[: len(kept)]


def test_without_a_leader_no_port_is_blamed_for_a_node_that_reaches_none():
    members = [with_tags("s1", trouble=trouble_tag([Trouble("no_server")]))]
    verdict = trouble_verdicts(Observations("here", (), members, lambda name: True, None, has_leader=False))["network"]
    assert (verdict.state, verdict.advice) == ("warning", "This node sees no cluster leader either: fix the servers row first.")
