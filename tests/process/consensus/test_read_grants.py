"""A follower with many reads gets a read grant, and then misses no write that was acknowledged elsewhere."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.process.harness.machines import servers_in, started
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.timeout(180)]

KEY = "/v1/kv/counter"
READERS = 4


def test_a_follower_with_many_reads_answers_them_itself_and_misses_no_write(tmp_path: Path) -> None:
    servers = servers_in(tmp_path, 3, first_host=191)
    with started(servers), ThreadPoolExecutor(READERS) as readers:
        leader = servers.wait_for_leader()
        follower = next(server for server in servers.machines if server is not leader)

        def has_grant() -> bool:
            list(readers.map(follower.api.get, [KEY] * 100))
            return bool(follower.api.get("/v1/agent/self").json()["Stats"]["raft"]["read_grant"] == "1")

        eventually(has_grant, 60, "the follower has a read grant")
        for number in range(100):
            assert leader.api.put(KEY, number).json() is True
            assert follower.api.get(f"{KEY}?raw").text == str(number)
        eventually(has_grant, 60, "the follower has a read grant after the writes")
