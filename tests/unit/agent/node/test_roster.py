"""Which processes a node lists, and when it reports to the servers that it lacks a role."""

import pytest

from rostra.agent.node.roster import MAX_PROCESSES, MAX_SILENT_TICKS, REDUNDANT_ENTRY_TICKS, UNCHECKED_AFTER_TICKS, Roster
from rostra.common.model.processes import ProcessState
from rostra.errors import Busy
from rostra.v1.processes_pb2 import NodeProcess


def process(process_id: str, *roles: str, has_started: bool = True) -> NodeProcess:
    return NodeProcess(id=process_id, roles=roles, state="running", version="1", has_started=has_started)


GOSSIP = process("own", "gossip")


def listed(roster: Roster) -> dict[str, str]:
    return {each.name: each.state for each in roster.processes if each.name != "gossip"}


def wait(roster: Roster, ticks: int, *reporting: NodeProcess) -> None:
    for _ in range(ticks):
        for each in (GOSSIP, *reporting):
            roster.report(each)
        roster.tick()


def test_a_process_that_stops_is_listed_only_if_it_was_the_last_of_its_role() -> None:
    roster = Roster(GOSSIP, {})
    wait(roster, 1, process("a", "dns"), process("b", "dns"))
    assert listed(roster) == {"dns": "running", "dns-2": "running"}
    roster.mark_gone("a", ProcessState.STOPPED, "")
    assert listed(roster) == {"dns-2": "running"}
    roster.mark_gone("b", ProcessState.STOPPED, "")
    wait(roster, REDUNDANT_ENTRY_TICKS + 1)
    assert listed(roster) == {"dns-2": "stopped"}
    roster.report(process("c", "dns"))
    assert listed(roster) == {"dns": "running"}


def test_a_silent_process_is_listed_for_a_while_although_another_has_its_role() -> None:
    roster, other = Roster(GOSSIP, {}), process("b", "dns")
    roster.report(process("a", "dns"))
    wait(roster, MAX_SILENT_TICKS + 1, other)
    assert listed(roster) == {"dns": "down", "dns-2": "running"}
    wait(roster, REDUNDANT_ENTRY_TICKS, other)
    assert listed(roster) == {"dns-2": "running"}


def test_a_new_process_replaces_only_its_own_roles() -> None:
    roster = Roster(GOSSIP, {})
    roster.report(process("a", "dns", "gateway"))
    roster.mark_gone("a", ProcessState.DOWN, "")
    roster.report(process("b", "dns"))
    assert listed(roster) == {"dns": "running", "gateway": "down"}


def test_a_restart_of_local_is_no_fault_but_one_that_never_gets_through_is() -> None:
    roster = Roster(GOSSIP, {})
    roster.report(process("a", "local"))
    roster.mark_gone("a", ProcessState.DOWN, "")
    wait(roster, UNCHECKED_AFTER_TICKS - 1, process("b", "local", has_started=False))
    assert roster.lacking == []
    wait(roster, 1, process("b", "local", has_started=False))
    assert roster.lacking == ["local"]
    roster.report(process("b", "local"))
    assert roster.lacking == []


def test_a_node_that_never_had_a_local_role_lacks_none() -> None:
    roster = Roster(GOSSIP, {})
    wait(roster, 2 * UNCHECKED_AFTER_TICKS)
    assert roster.lacking == []


def test_roles_that_do_not_start_again_are_lacking_and_stay_so_after_the_next_start() -> None:
    roster = Roster(GOSSIP, {"catalog": False, "local": False})
    assert (listed(roster), roster.lacking) == ({"catalog": "unknown", "local": "unknown"}, [])
    wait(roster, UNCHECKED_AFTER_TICKS)
    assert roster.lacking == Roster(GOSSIP, roster.to_expect).lacking == ["catalog", "local"]


def test_an_observer_does_not_stand_for_the_catalog() -> None:
    roster = Roster(GOSSIP, {"catalog": True})
    roster.report(process("a", "observer"))
    assert roster.lacking == ["catalog"]


def test_the_list_has_a_limit() -> None:
    roster = Roster(GOSSIP, {})
    wait(roster, 1, *(process(str(number), "dns") for number in range(MAX_PROCESSES - 1)))
    with pytest.raises(Busy):
        roster.report(process("more", "dns"))
