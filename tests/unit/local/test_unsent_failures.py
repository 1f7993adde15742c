"""Which unsent changes leave a dead instance in DNS."""

import pytest

from rostra.common.model.catalog import HealthStatus, Service
from rostra.local.anti_entropy import AntiEntropy

from .synced_state import WEB, Pair, ttl

PASSING, WARNING, CRITICAL = HealthStatus.PASSING, HealthStatus.WARNING, HealthStatus.CRITICAL


def synced(status):
    pair = Pair(hold_back_s=0)
    pair.compare()
    pair.state.register_service(WEB, [ttl()], now=0.0)
    pair.heartbeat(status, "first", 0.0)
    return pair


def stays_unsent(pair):
    """Returns whether there is an unsent failure, which a failed write must not change."""
    pair.entropy.on_local_change(pair.state.take_changes(), 1.0)
    before = pair.entropy.has_unsent_failure()
    for step in pair.steps(1.0):
        pair.entropy.failed(step, 1.0)
    assert pair.entropy.has_unsent_failure() == before
    return before


@pytest.mark.parametrize(
    ("sent", "unsent", "expected"),
    [(PASSING, CRITICAL, True), (WARNING, CRITICAL, True), (PASSING, WARNING, False), (CRITICAL, CRITICAL, False)],
)
def test_only_a_failure_that_the_catalog_lacks_counts(sent, unsent, expected):
    pair = synced(sent)
    pair.state.update_ttl("service:web", unsent, "second", 1.0)
    assert stays_unsent(pair) == expected
    pair.push(2.0)
    assert not pair.entropy.has_unsent_failure()


def test_a_failure_ends_when_the_check_recovers():
    pair = synced(PASSING)
    for status in (CRITICAL, PASSING):
        pair.state.update_ttl("service:web", status, "", 1.0)
        assert stays_unsent(pair) == (status is CRITICAL)


def test_a_deregistration_counts():
    pair = synced(PASSING)
    pair.state.deregister_service("web", 1.0)
    assert stays_unsent(pair)


def test_a_failing_service_that_was_never_sent_does_not_count():
    pair = synced(PASSING)
    pair.state.register_service(Service("new", "new"), [ttl()], now=1.0)
    pair.entropy.on_local_change(pair.state.take_changes(), 1.0)
    assert not pair.entropy.has_unsent_failure()


def test_after_a_restart_the_catalog_may_have_any_service():
    pair = synced(PASSING)
    pair.entropy = AntiEntropy(pair.state, check_update_interval_s=0)
    pair.state.update_ttl("service:web", CRITICAL, "", 1.0)
    assert stays_unsent(pair)
