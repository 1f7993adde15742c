"""Three servers of rostra whose log is on a real etcd of three members."""

from collections.abc import Generator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from ..harness import etcd, machines
from ..harness.etcd import Etcd
from ..harness.machines import Site, servers_in

NETWORK: Final = "127.39.1"
PREFIX: Final = "/rostra/dc1/"
USER: Final = ("rostra", "word")
LONG_LEASES: Final = ("--election-timeout=4000",)
"""Flags of etcd for tests that need a stable leader. etcd grants at least 1.5 election timeouts, so a lease lasts 6 s instead of 2 s.
It must stay well below ``DUPLICATE_ID_LIMIT_S``, the time that a restarted server waits for its former lease to expire."""


def on_etcd(directory: Path, cluster: Etcd, flags: Sequence[str] = (), count: int = 3) -> Site:
    """Each server begins at another member. The user is ready for the day when etcd wants one."""
    password = directory / "password"
    password.write_text(USER[1])
    block = f'-hcl=etcd {{ user = "{USER[0]}" password_file = "{password}" }}'
    found = servers_in(directory, count, ["-consensus-engine=etcd", block, *flags], first_host=1, network=NETWORK)
    for number, server in enumerate(found.machines):
        start = number % len(cluster.endpoints)
        server.flags += [f"-etcd-endpoint={endpoint}" for endpoint in (*cluster.endpoints[start:], *cluster.endpoints[:start])]
    return found


@contextmanager
def both(directory: Path, flags: Sequence[str] = (), quota_bytes: int = 0) -> Generator[tuple[Etcd, Site]]:
    """Both run until the end."""
    with etcd.started(Etcd(directory, quota_bytes=quota_bytes)) as cluster, machines.started(on_etcd(directory, cluster, flags)) as rostra:
        rostra.wait_for_voters(len(rostra.machines))
        yield cluster, rostra
