"""Locks in the console: who holds one, what goes with it, and one that was lost meanwhile."""

from collections.abc import Callable, Iterator

import pytest
from playwright.sync_api import expect

from ..process.harness.deployment import Deployment
from .visitor import Visitor

type Hold = Callable[..., str]


@pytest.fixture
def hold(agent: Deployment) -> Iterator[Hold]:
    """Begins a session that locks the keys, and returns its ID."""
    begun: list[str] = []

    def begin(name: str, *keys: str, **more: str) -> str:
        session = agent.api.put("/v1/session/create", {"Name": name, "LockDelay": "0s", **more}).json()["ID"]
        begun.append(session)
        for key in keys:
            assert agent.api.put(f"/v1/kv/{key}?acquire={session}").text.strip() == "true"
        return session

    yield begin
    for session in begun:
        agent.api.put(f"/v1/session/destroy/{session}")


def test_the_holder_of_a_lock_is_two_clicks_away(visitor: Visitor, hold: Hold) -> None:
    hold("worker-3", "jobs/leader", TTL="60s")
    visitor.open()
    visitor.click("Keys")
    visitor.click("Locks")
    row = visitor.page.get_by_role("row", name="jobs/leader")
    expect(row).to_contain_text("worker-3 on here")
    expect(row).to_contain_text("here fails, or the session is not renewed for 1 min")
    assert visitor.clicks == 2

    visitor.open()
    visitor.press("Keys")
    visitor.press("Locks")
    expect(row).to_contain_text("worker-3 on here")


def test_a_release_says_first_which_locks_go_with_it(visitor: Visitor, hold: Hold, agent: Deployment) -> None:
    session = hold('<b>cron</b> "x"', "jobs/a", "jobs/b")
    hold("other", "jobs/c")
    visitor.open("dc1/locks")
    visitor.click(visitor.page.get_by_role("row", name="jobs/a").get_by_role("button"))
    dialog = visitor.page.get_by_role("dialog")
    expect(dialog.get_by_role("heading")).to_have_text('Invalidate session <b>cron</b> "x" on here?')
    expect(dialog.get_by_role("listitem")).to_have_text(["jobs/a", "jobs/b"])
    visitor.check_accessibility()
    assert agent.api.get(f"/v1/session/info/{session}").json()
    visitor.click("Release 2 locks")
    expect(visitor.page.get_by_role("row", name="jobs/b")).to_have_count(0)
    expect(visitor.page.get_by_role("row", name="jobs/c")).to_be_visible()
    assert not agent.api.get(f"/v1/session/info/{session}").json()


def test_a_lock_that_was_lost_meanwhile(visitor: Visitor, hold: Hold, agent: Deployment) -> None:
    """The next holder keeps it."""
    session = hold("first", "jobs/leader")
    visitor.open("dc1/locks")
    visitor.click(visitor.page.get_by_role("row", name="jobs/leader").get_by_role("button"))
    agent.api.put(f"/v1/session/destroy/{session}")
    hold("second", "jobs/leader")
    visitor.click("Release 1 lock")
    expect(visitor.page.get_by_role("dialog")).to_contain_text("This session no longer exists")
    visitor.click("Show current version")
    expect(visitor.page.get_by_role("row", name="jobs/leader")).to_contain_text("second on here")


def test_a_key_leads_to_the_holder_of_its_lock(visitor: Visitor, hold: Hold) -> None:
    hold("keeper", "jobs/kept")
    visitor.open("dc1/kv/jobs/kept")
    visitor.click("keeper")
    expect(visitor.page.get_by_role("row", name="jobs/kept")).to_contain_text("keeper on here")


def test_sessions_without_locks_are_folded(visitor: Visitor, hold: Hold) -> None:
    hold("idle")
    hold("busy", "jobs/busy")
    visitor.open("dc1/locks")
    expect(visitor.page.get_by_role("row", name="busy")).to_be_visible()
    expect(visitor.page.get_by_text("idle", exact=True)).to_have_count(0)
    visitor.page.get_by_text("Sessions without locks").click()
    table = visitor.page.get_by_role("table", name="Sessions without locks")
    expect(table.get_by_role("row", name="idle")).to_be_visible()
    expect(table.get_by_role("row", name="busy")).to_have_count(0)


def test_what_goes_wrong_before_the_review_is_said(visitor: Visitor, hold: Hold) -> None:
    hold("worker", "jobs/far")
    visitor.open("dc1/locks")
    visitor.allow("ERR_FAILED")
    visitor.page.route("**/v1/console/locks?**", lambda route: route.abort())
    visitor.click(visitor.page.get_by_role("row", name="jobs/far").get_by_role("button"))
    expect(visitor.page.get_by_role("dialog")).to_have_text("The agent is not responding.Close")
    visitor.click("Close")
    expect(visitor.page.get_by_role("dialog")).to_have_count(0)


def test_a_session_is_not_ended_with_a_lock_that_its_review_does_not_list(visitor: Visitor, hold: Hold, agent: Deployment) -> None:
    hold("other", "jobs/other")
    session = hold("standby", Behavior="delete")
    visitor.open("dc1/locks")
    visitor.page.get_by_text("Sessions without locks").click()
    expect(visitor.page.get_by_role("row", name="standby")).to_be_visible()
    assert agent.api.put(f"/v1/kv/jobs/first?acquire={session}").json()
    visitor.click("Invalidate …")
    dialog = visitor.page.get_by_role("dialog")
    expect(dialog).to_contain_text("jobs/first")
    assert agent.api.put(f"/v1/kv/jobs/second?acquire={session}").json()
    visitor.click("Release 1 lock")
    expect(dialog).to_contain_text("Your changes were not saved")
    assert agent.api.get(f"/v1/session/info/{session}").json()
