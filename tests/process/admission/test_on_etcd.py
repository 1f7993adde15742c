"""A secure cluster with its log on a real etcd."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.process.harness.etcd import Etcd, started
from tests.support.waiting import eventually

from .machines import SOON_S, Site, site_in

pytestmark = [pytest.mark.process, pytest.mark.interop("etcd", "etcdctl"), pytest.mark.timeout(600)]


@pytest.fixture
def etcd(tmp_path: Path) -> Iterator[Etcd]:
    with started(Etcd(tmp_path, 1)) as etcd:
        yield etcd


@pytest.fixture
def site(tmp_path: Path, etcd: Etcd) -> Iterator[Site]:
    with site_in(tmp_path, "-consensus-engine=etcd", f"-etcd-endpoint={etcd.endpoints[0]}") as site:
        yield site


def init(site: Site, name: str) -> Path:
    """Runs ``rostra init`` for the first two machines of the site. Returns the folder."""
    servers = ",".join(f"127.0.33.{number}:{site.admission_port}" for number in (1, 2))
    made = site.program.run(site.folder, "init", "-servers", servers, str(site.folder / name))
    assert made.returncode == 0, made.stderr
    site.token = site.token or re.findall("TOKEN=(.*)", (site.folder / name / "admin.env").read_text())[0]
    return site.folder / name


def test_servers_that_start_together_form_one_cluster(site: Site) -> None:
    secrets = init(site, "secrets")
    servers = [site.machine(name).start(f"-init-from={secrets}/cluster.json") for name in ("s1", "s2")]
    web = site.machine("web").start(f"-invite-file={secrets}/invite").serves()
    for server in servers:
        server.serves()
    eventually(lambda: web.voters() == {"s1", "s2"}, SOON_S)
