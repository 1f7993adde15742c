"""The first output of a check reaches the catalog at once, even if the status stays. Later outputs wait."""

import pytest

from rostra.common.model.catalog import Check, CheckDefinition, HealthStatus
from rostra.local.core import Definitions

from .synced_state import WEB, Pair, ttl

CHECK = "service:web"
TCP = Check("", "", "", definition=CheckDefinition(tcp="127.0.0.1:1", interval_s=1.0))
KINDS = pytest.mark.parametrize("check", [TCP, ttl()], ids=["tcp", "ttl"])


def fail(pair: Pair, output: str, now: float = 1.0) -> None:
    record = pair.state.update_ttl if pair.state.check(CHECK).definition.ttl_s else pair.state.record_result
    record(CHECK, HealthStatus.CRITICAL, output, now)


def in_catalog(pair: Pair, *outputs: str) -> list[str]:
    """What the catalog has after each of these failures."""
    found = []
    for output in outputs:
        fail(pair, output)
        pair.push(1.0)
        found.append(pair.catalog.checks[CHECK].output)
    return found


def registered(check: Check) -> Pair:
    pair = Pair()
    pair.state.register_service(WEB, [check], now=0.0)
    pair.compare()
    return pair


def restarted(before: Pair) -> Pair:
    pair = Pair()
    pair.catalog = before.catalog
    entries = [each.entry for each in before.state.registered().values()]
    pair.state.restore(entries[:1], entries[1:], 0.0)
    return pair


@KINDS
def test_a_check_that_fails_from_the_start_says_why(check: Check) -> None:
    pair = registered(check)
    assert in_catalog(pair, "", "refused", "timeout") == ["", "refused", "refused"]
    pair.push(301.0)
    assert pair.catalog.checks[CHECK].output == "timeout"


@KINDS
@pytest.mark.parametrize("is_reload", [False, True], ids=["registration", "reload"])
def test_a_new_registration_has_a_first_output_again(check: Check, is_reload: bool) -> None:
    pair = registered(check)
    in_catalog(pair, "one", "two")
    if is_reload:
        pair.state.define(Definitions([(WEB, [check])]), 1.0)
    else:
        pair.state.register_service(WEB, [check], now=1.0)
    assert pair.push(1.0) == []
    assert in_catalog(pair, "two", "three") == ["two", "two"]


@KINDS
@pytest.mark.parametrize(("outputs", "expected"), [(("new", "later"), ["new", "new"]), (("old", "later"), ["old", "old"])])
def test_so_has_a_restart(check: Check, outputs: tuple[str, ...], expected: list[str]) -> None:
    before = registered(check)
    in_catalog(before, "old")
    pair = restarted(before)
    pair.state.restore_status(CHECK, HealthStatus.CRITICAL, "old", 100.0, 0.0)
    assert pair.compare() == []
    assert in_catalog(pair, *outputs) == expected


def test_outputs_from_before_the_catalog_could_be_reached_count_as_the_first() -> None:
    before = registered(TCP)
    in_catalog(before, "old")
    pair = restarted(before)
    fail(pair, "one")
    fail(pair, "two")
    pair.compare(1.0)
    assert in_catalog(pair, "three") == ["two"]


def test_a_first_output_is_not_lost_while_the_registration_is_in_flight() -> None:
    pair = Pair()
    pair.state.register_service(WEB, [TCP], now=0.0)
    pair.entropy.on_local_change(pair.state.take_changes(), 0.0)
    pair.entropy.compare((), 0.0)
    steps = pair.steps(0.0)
    fail(pair, "one")
    pair.entropy.on_local_change(pair.state.take_changes(), 1.0)
    for step in steps:
        pair.catalog.take(step.command)
        pair.entropy.done(step, 1.0)
    assert in_catalog(pair, "two", "three") == ["two", "two"]


def test_a_failure_without_an_output_gets_its_reason_at_once() -> None:
    pair = registered(ttl())
    pair.heartbeat(HealthStatus.PASSING, "well", 1.0)
    assert in_catalog(pair, "", "no database", "still none") == ["", "no database", "no database"]


def test_a_heartbeat_that_never_comes_is_a_first_output() -> None:
    pair = registered(ttl(10.0))
    pair.state.tick(10.0)
    pair.push(10.0)
    assert pair.catalog.checks[CHECK].output == "TTL expired"
