"""This version starts on the data directories of each release, finds every record, and accepts writes."""

import json
from collections.abc import Generator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from tests.support.waiting import eventually

from ..admission.secrets import is_over
from ..deploy.previous import RELEASES
from ..harness import etcd
from ..harness.defaults import SOON_S
from . import archives, etcd_dump
from .checks import assert_records, in_tiers
from .clusters import ETCD, Cluster, Fixture, accepts_write, cluster_of, fixtures_of
from .records import IDS, INDEXES, LOG, STAGES, send

pytestmark = pytest.mark.process

FIXTURES = [fixture for release in RELEASES for fixture in fixtures_of(release)]
IN_CI = {"0.1.0-open", "0.2.0-etcd", "0.3.0-secure", "0.7.0-open", "0.11.0-three-open", "0.12.0-secure"}


@contextmanager
def upgraded(fixture: Fixture, parent: Path) -> Generator[Cluster]:
    """Yields the fixture's cluster, once each of its agents runs this version and has accepted a write."""
    directory = archives.unpack(fixture, parent)
    with ExitStack() as stack:
        flags = []
        if fixture.kind == ETCD:
            store = stack.enter_context(etcd.started(etcd.Etcd(directory, 1)))
            etcd_dump.load(store, directory / archives.ETCD_DUMP)
            flags = [f"-etcd-endpoint={store.endpoints[0]}"]
        cluster = stack.enter_context(cluster_of(fixture, directory))
        cluster.site.flags += flags
        cluster.log_in()
        start_all(cluster)
        yield cluster


def start_all(cluster: Cluster) -> None:
    for machine in cluster.site.machines:
        cluster.start(machine)
    for machine in cluster.site.machines:
        accepts_write(machine, f"written-at-{machine.name}")


@pytest.mark.parametrize("fixture", in_tiers(FIXTURES, IN_CI))
def test_a_stopped_cluster_starts_with_all_its_records(fixture: Fixture, tmp_path: Path) -> None:
    with upgraded(fixture, tmp_path) as cluster:
        first = cluster.first
        for machine in cluster.site.machines:
            assert_records(fixture, cluster.site.directory, machine.api, IDS | INDEXES)
            for record in (each for stage in STAGES for each in fixture.agent_records(stage)):
                record.read(machine.api)
            machine.sees(**dict.fromkeys([*fixture.servers, *fixture.clients], "alive"))
        assert first.voters() == set(fixture.servers)

        # This field needs a higher command level than the old logs have, which every server must confirm.
        path, zone = "/v1/operator/autopilot/configuration", {"RedundancyZoneTag": "room"}
        eventually(lambda: first.api.put(path, first.api.get(path).json() | zone).is_success, SOON_S, "the command level is raised")
        if fixture.is_at_least("0.2.0"):
            (lock,) = first.api.get(f"/v1/kv/{LOG}/lock").json()
            send(first.api, "PUT", f"/v1/session/renew/{lock['Session']}")
            send(first.api, "PUT", f"/v1/kv/{LOG}/lock?release={lock['Session']}")


@pytest.mark.parametrize("fixture", [each for each in FIXTURES if each.has_admission], ids=str)
def test_an_upgraded_secure_cluster_rotates_its_secrets_admits_a_node_and_restarts(fixture: Fixture, tmp_path: Path) -> None:
    with upgraded(fixture, tmp_path) as cluster:
        first, (client,) = cluster.first, cluster.clients
        files = [client.data / "gossip/lan.keyring", client.data / "admission/authority.pem"]
        before = [file.read_text() for file in files]
        for secret in ("gossip-key", "authority"):
            eventually(lambda secret=secret: first.api.put(f"/v1/operator/secrets/{secret}").is_success, SOON_S, f"a new {secret}")
            eventually(lambda: is_over(first), SOON_S, f"every node has the new {secret}")
        eventually(lambda: not set(json.loads(before[0])) & set(json.loads(files[0].read_text())), SOON_S, "the old key is gone")
        eventually(lambda: before[1] not in files[1].read_text(), SOON_S, "the old CA is gone")

        invitation = (cluster.secrets / "invite").read_text().strip() if cluster.secrets.exists() else first.invite()
        cluster.site.machine("c2", f"-invite={invitation}", host=fixture.host(7)).start().serves()

        for machine in cluster.site.machines:
            machine.kill()
        start_all(cluster)
        assert_records(fixture, cluster.site.directory, client.api, IDS | INDEXES)
