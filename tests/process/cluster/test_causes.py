"""What clients are told while a part of a cluster with a leader does not work."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from ..harness.deployment import six_processes
from .fleet import AGENTS, Fleet

pytestmark = [pytest.mark.process, pytest.mark.timeout(180)]

BLOCK = 132
ANSWER_S = 30.0


def test_a_session_is_renewed_at_the_new_leader_while_the_old_one_is_paused(tmp_path: Path) -> None:
    fleet = Fleet(tmp_path, AGENTS, block=BLOCK)
    client = fleet.add_client("c1")
    with fleet.running(), ThreadPoolExecutor() as pool:
        session = client.api.put("/v1/session/create", {"TTL": "60s"}).json()["ID"]
        leader, others = fleet.leader(), [*fleet.followers(), client]
        leader.hang()
        answers = pool.map(lambda node: node.api.put(f"/v1/session/renew/{session}", within_s=ANSWER_S), others)
        assert [answer.text for answer in answers if not answer.is_success] == []


def test_a_server_whose_catalog_is_dead_says_so_in_words_that_clients_retry(tmp_path: Path) -> None:
    node = six_processes(tmp_path)
    node.commands = {role: [*command, '-hcl=performance { rpc_hold_timeout = "1s" }'] for role, command in node.commands.items()}
    try:
        node.start()
        node.running["catalog"].kill()
        answers = [node.api.get("/v1/catalog/nodes", within_s=ANSWER_S), node.api.put("/v1/kv/a", 1, within_s=ANSWER_S)]
        for answer in answers:
            assert answer.status_code == 500
            assert answer.text.startswith("rpc error getting client: no catalog answers this agent: the catalog role of this node")
            assert str(tmp_path) not in answer.text
    finally:
        node.stop()
