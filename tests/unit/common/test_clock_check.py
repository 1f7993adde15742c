"""When a difference between clocks is a trouble."""

from rostra.common.telemetry import troubles
from rostra.common.telemetry.clock_check import BOUND_S, ClockCheck, clock_for_clients_ms


def test_late_messages_and_small_differences_are_no_trouble() -> None:
    check = ClockCheck(5.0)
    for now, lead_s in ((0, 60), (0.1, 59), (0.2, 0), (30, 60), (40, None), (60, BOUND_S), (70, -BOUND_S)):
        check.compare(lead_s, now)
        assert not troubles.active()


def test_a_lasting_difference_is_a_trouble_and_such_a_server_sends_its_clients_no_time() -> None:
    check = ClockCheck(5.0)
    for now in range(6):
        check.compare(-600, now)
    assert [(each.kind, each.details) for each in troubles.active()] == [
        ("clock_off", "This node's clock is 10m behind; the limit is 10s.")
    ]
    assert clock_for_clients_ms() == 0
    check.compare(0.3, 6)
    assert not troubles.active()
    assert clock_for_clients_ms() > 0
