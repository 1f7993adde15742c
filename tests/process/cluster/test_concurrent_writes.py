"""Batches of writes through servers with a process for each role, while those processes are killed."""

import itertools
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import httpx
import pytest

from tests.support.waiting import eventually

from ..deploy.previous import LAST, NoHistory, commit_of, prepared_version
from ..harness.defaults import SOON_S
from ..harness.fleet import ROLES_APART, Fleet
from ..harness.http import Api
from ..harness.program import prepared_rostra

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]

WRITERS = 16
"""For each gateway."""
BETWEEN_KILLS = 300
"""Acknowledged writes."""


def mix_versions(fleet, releases):
    """Gives each role every version, and each server too."""
    try:
        programs = [prepared_rostra(), *(prepared_version(commit_of(release)) for release in releases)]
    except NoHistory as reason:
        pytest.skip(str(reason))
    return {
        (server, role): programs[(first + position) % len(programs)]
        for first, server in enumerate(fleet.servers)
        for position, role in enumerate(("gossip", "local", "dns", "consensus", "catalog", "gateway"))
    }


@pytest.mark.parametrize("releases", [(), (LAST,)], ids=["this version", "mixed"])
def test_acknowledged_writes_survive_kills_and_retried_ones_apply_once(tmp_path, releases):
    fleet = Fleet(tmp_path, ROLES_APART, block=212)
    programs = mix_versions(fleet, releases)
    numbers, acknowledged, ended = itertools.count(), [], threading.Event()

    def start_missing():
        for (server, role), program in programs.items():
            if not server.is_running(role):
                server.program = program
                server.start_one(role)
        fleet.wait_until_whole()

    def write(server):
        """Creates each key once, so its check-and-set fails only if the retry of a gateway or a catalog is applied again."""
        with closing(Api(server.http_address)) as api:
            while not ended.is_set():
                key = f"batch/{next(numbers)}"
                with suppress(httpx.TransportError):
                    if (response := api.put(f"/v1/kv/{key}?cas=0", key, within_s=SOON_S)).is_success:
                        assert response.json() is True, f"{key} was applied twice"
                        acknowledged.append(key)

    def wait_for_writes():
        wanted = len(acknowledged) + BETWEEN_KILLS
        eventually(lambda: len(acknowledged) >= wanted, SOON_S, "writes succeed")

    try:
        start_missing()
        with ThreadPoolExecutor(WRITERS * len(fleet.servers)) as pool:
            writers = [pool.submit(write, server) for server in fleet.servers * WRITERS]
            try:
                for role in ("catalog", "consensus"):
                    for server in (fleet.leader(), *fleet.followers()):
                        wait_for_writes()
                        server.running[role].kill()
                        start_missing()
                wait_for_writes()
            finally:
                ended.set()
                for server in fleet.servers:
                    server.kill()
        for writer in writers:
            writer.result()
        start_missing()
        for server in fleet.servers:
            stored = eventually(lambda server=server: server.api.get("/v1/kv/batch/?recurse").raise_for_status().json(), SOON_S)
            assert set(acknowledged) - {each["Key"] for each in stored} == set()
    finally:
        print(fleet.output)
        fleet.stop()
