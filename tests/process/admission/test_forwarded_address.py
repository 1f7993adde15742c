"""The exported files keep an address that is forwarded to a server."""

import asyncio
import json
from pathlib import Path

from tests.process.harness.machines import Machine, Site, site_in
from tests.process.harness.relay import Relay

FORWARDED, UNUSED = "127.0.33.200", "127.0.33.201"


def check_exports(site: Site, server: Machine) -> None:
    secrets, backup = site.directory / "secrets", site.directory / "last.snap"

    def hosts_after(*command: str) -> list[str]:
        server.cli(*command, str(secrets))
        return [each.partition(":")[0] for each in json.loads((secrets / "cluster.json").read_text())["Servers"]]

    def name_hosts(*hosts: str) -> None:
        hosts_after("secrets", "export", "-servers=" + ",".join(f"{each}:{site.admission_port}" for each in hosts))

    name_hosts(FORWARDED)
    assert hosts_after("secrets", "export") == [FORWARDED]

    server.cli("snapshot", "save", str(backup))
    copy = site.machine("copy").start(f"-init-from={backup}").serves()  # another cluster with the same CA
    name_hosts(UNUSED, copy.host, FORWARDED)
    assert hosts_after("secrets", "export") == [FORWARDED, server.host]

    name_hosts(copy.host, FORWARDED)
    assert hosts_after("rotate", "all", "-keep=server", "-yes") == [FORWARDED, server.host]


async def test_only_an_address_that_reaches_a_server_of_this_cluster_stays(tmp_path: Path) -> None:
    with site_in(tmp_path) as site:
        server = site.first("server")
        relay = Relay(FORWARDED, server.host, is_cut=lambda: False, let_through=lambda sender: True, processes=dict)
        await relay.start((), [site.admission_port])
        try:
            await asyncio.to_thread(check_exports, site, server)
        finally:
            await relay.stop()
