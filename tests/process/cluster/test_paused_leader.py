"""A leader that is paused keeps its connections, and answers nothing."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.process.harness.defaults import QUICK_ELECTIONS
from tests.process.harness.fleet import AGENTS, Fleet

pytestmark = [pytest.mark.process, pytest.mark.timeout(180)]

BLOCK = 132
RESPONSE_S = 30.0


def test_a_session_is_renewed_at_the_new_leader_while_the_old_one_is_paused(tmp_path: Path) -> None:
    fleet = Fleet(tmp_path, AGENTS, block=BLOCK, flags=[QUICK_ELECTIONS])
    client = fleet.add_client("c1")
    with fleet.running(), ThreadPoolExecutor() as pool:
        session = client.api.put("/v1/session/create", {"TTL": "60s"}).json()["ID"]
        leader, others = fleet.leader(), [*fleet.followers(), client]
        leader.hang()
        responses = pool.map(lambda node: node.api.put(f"/v1/session/renew/{session}", within_s=RESPONSE_S), others)
        assert [response.text for response in responses if not response.is_success] == []
