"""The removal of a server, while autopilot changes the Raft configuration too."""

import pytest

from rostra.catalog.admission.members import Members
from rostra.common.role_clients.consensus import Configuration, RaftMember
from rostra.errors import Conflict
from tests.support.virtual_time import in_virtual_time

VOTERS = tuple(RaftMember(f"id-{name}", "store", name, f"{name}:8300", True, last_contact_ms=1) for name in "abc")


class Raft:
    def __init__(self, conflicts):
        self.conflicts, self.removed = conflicts, []

    async def get_configuration(self, *, from_leader):
        return Configuration(100 - self.conflicts, "cluster", VOTERS, "id-a")

    async def remove(self, member, *, only_at_index):
        if self.conflicts:
            self.conflicts -= 1
            raise Conflict("another membership change is not committed yet")
        self.removed.append((member.node_name, only_at_index))
        return only_at_index + 1


@in_virtual_time
async def test_a_removal_waits_for_another_change_and_reads_the_configuration_again():
    raft = Raft(conflicts=3)
    assert await Members(None, None, raft, None, None)._leave_raft("c")
    assert raft.removed == [("c", 100)]


@in_virtual_time
async def test_a_lasting_conflict_is_reported():
    with pytest.raises(Conflict, match="not committed yet"):
        await Members(None, None, Raft(conflicts=99), None, None)._leave_raft("c")
