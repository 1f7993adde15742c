"""A synchronous block cannot be cancelled, so its lock must outlast a killed agent."""

import pytest

from rostra.client import LockLost, LockTaken, sync
from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import Site
from tests.support.waiting import eventually

pytestmark = [pytest.mark.guard, pytest.mark.process, pytest.mark.timeout(600)]

WORK_S = 75
"""Longer than the longest lock delay, after which the holder no longer trusts its lock."""


def test_no_rival_enters_while_the_holder_of_a_killed_agent_works(tmp_path):
    with Site(tmp_path) as site:
        server = site.server("server").serves()
        agent = site.agent("agent", f"-retry-join={server.lan}").serves()
        eventually(lambda: server.api.get("/v1/health/node/agent").json(), SOON_S)

        def work_beside(rival):
            agent.kill()
            eventually(lambda: server.api.get("/v1/health/state/critical").json(), SOON_S, "the node is critical")
            with pytest.raises(LockTaken), rival.lock("job", wait=WORK_S):
                pytest.fail("the lock has two holders")

        with (
            sync.Client(f"{agent.host}:{site.ports.http}") as holder,
            sync.Client(f"{server.host}:{site.ports.http}") as rival,
            pytest.raises(LockLost),
            holder.lock("job", ttl=300),
        ):
            work_beside(rival)
