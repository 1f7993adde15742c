"""A catalog whose consensus has entries that the cluster has lost refuses even stale reads."""

import pytest

from rostra.common.model.consensus import Leadership
from rostra.common.model.consistency import Consistency
from rostra.errors import NoLeader

from ..conftest import World


async def test_it_is_closed_until_consensus_follows_a_leader_again(in_process_world: World) -> None:
    async def read() -> None:
        await in_process_world.keys.get([b"key"], Consistency.STALE)

    await read()
    for leadership in (Leadership(has_diverged=True), Leadership()):  # consensus may restart with the same log
        in_process_world.role.leadership._on_report(leadership)
        in_process_world.role._follow_divergence()
        assert not in_process_world.role.ready
        with pytest.raises(NoLeader, match="empty data directory"):
            await read()
    in_process_world.role.leadership._on_report(Leadership(term=2, leader="other"))
    await read()
