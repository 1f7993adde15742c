"""Writes the fixtures of a release, by running that release from the Git history. It needs etcd and etcdctl on PATH.

python -m tests.process.stored.write 0.12.0
"""

import argparse
import json
from collections.abc import Callable, Generator
from contextlib import closing, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from rostra.common.system import boot_id
from tests.support.waiting import eventually

from ..deploy.previous import RELEASES, ROOT, commit_of, prepared_version, program_of
from ..harness import etcd
from ..harness.defaults import SOON_S
from ..harness.http import Api
from ..harness.machines import Site
from ..harness.running import Running
from . import archives, etcd_dump
from .clusters import ADMISSION_PORT, ETCD, OPEN, PORTS, RESTORED, SECURE, Cluster, accepts_write, cluster_of, fixtures_of
from .records import LOG, SNAPSHOT, STAGES, Record, send

SNAPSHOT_ENTRIES: Final = 8
SNAPSHOT_SOON: Final = f'-hcl=raft_snapshot_threshold = {SNAPSHOT_ENTRIES} raft_snapshot_interval = "5s" raft_trailing_logs = 2'
EXPIRED_CERTIFICATES: Final = '-hcl=certificate_lifetime = "2m"'
VALID_CERTIFICATES: Final = '-hcl=certificate_lifetime = "87600h"'
"""The longest lifetime. After it, the nodes of these fixtures renew their certificates as the others do."""
OTHER_BOOT: Final = b"00000000-0000-4000-8000-000000000000"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("release", choices=RELEASES)
    release = parser.parse_args().release
    with TemporaryDirectory() as scratch:
        parent, commit = Path(scratch), commit_of(release)
        program = program_of(commit, parent / "code") if release == "0.1.0" else prepared_version(commit)
        paths = []
        for fixture in fixtures_of(release):
            with cluster_of(fixture, parent / fixture.kind) as cluster:
                cluster.site.program = program
                write_fixture(cluster)
            paths += stored_paths(cluster)
        for path in filter(Path.is_file, paths):
            remove_traces(path, [scratch, str(ROOT)])
        archives.pack(release, parent, paths)


def write_fixture(cluster: Cluster) -> None:
    """Runs the cluster through its life, and stops it."""
    fixture, directory = cluster.fixture, cluster.site.directory
    if fixture.kind == ETCD:
        with etcd.started(etcd.Etcd(directory, 1)) as store:
            cluster.first.flags.append(f"-etcd-endpoint={store.endpoints[0]}")
            write_stages(cluster, lambda: snapshot_index_in_etcd(store))
            cluster.first.stop()
            etcd_dump.save(store, directory / archives.ETCD_DUMP)
        return
    if fixture.kind == RESTORED:
        bootstrap(cluster)
        cluster.first.cli("snapshot", "restore", str(directory.parent / OPEN / archives.BACKUPS / "default.snap"))
        save_responses(cluster)
    else:
        write_stages(cluster, lambda: snapshot_index_on_disk(cluster.first.data))
    if fixture.kind in (OPEN, SECURE):
        save_backups(cluster)
    for machine in reversed(cluster.site.machines):
        if fixture.kind == OPEN or len(cluster.servers) > 1:  # servers that stop one by one would wait for their quorum
            machine.kill()
        else:
            machine.stop()


def bootstrap(cluster: Cluster) -> None:
    fixture, first = cluster.fixture, cluster.first
    if fixture.has_admission:
        cluster.site.flags.append(EXPIRED_CERTIFICATES if fixture.kind == SECURE else VALID_CERTIFICATES)
    has_files = fixture.has_admission and fixture.is_at_least("0.4.0")
    if has_files:
        first.cli("init", f"-servers={','.join(f'{each.host}:{ADMISSION_PORT}' for each in cluster.servers)}", str(cluster.secrets))
    needs_invitations = fixture.has_admission and not has_files
    for server in [first] if needs_invitations else cluster.servers:
        cluster.start(server)
    cluster.log_in()
    accepts_write(first, "started")
    for machine in cluster.site.machines:
        if machine.is_up:
            continue
        if needs_invitations:
            cluster.start(machine, f"-invite={first.invite(Server=machine in cluster.servers, TTL='2m')}")
        else:
            cluster.start(machine, *([f"-invite-file={cluster.secrets / 'invite'}"] if has_files else []))
        accepts_write(machine, "started")
    eventually(lambda: first.voters() == set(fixture.servers), SOON_S, "all servers vote")


def snapshot_index_on_disk(data: Path) -> int:
    return max((int(path.name.partition("-")[0]) for path in data.glob("consensus/snapshots/*.snapshot")), default=0)


def snapshot_index_in_etcd(store: etcd.Etcd) -> int:
    value = store.ctl("get", "/rostra/dc1/snapshot", "--print-value-only").strip()
    return int(json.loads(value)["index"]) if value else 0


def write_stages(cluster: Cluster, snapshot_index: Callable[[], int]) -> None:
    """Writes all records. A single server saves a snapshot between the stages. ``snapshot_index`` returns 0 while there is none."""
    first = cluster.first
    bootstrap(cluster)
    write_stage(cluster, SNAPSHOT)
    if cluster.fixture.link_records():
        link_both_ways(cluster)
    if len(cluster.servers) == 1:
        accepts_write(first, "last")
        last_index = first.api.get("/v1/catalog/node/last").json()["Node"]["ModifyIndex"]
        first.stop()
        cluster.start(first, SNAPSHOT_SOON)
        for number in range(SNAPSHOT_ENTRIES):  # the first snapshot may be taken before the whole log is applied
            accepts_write(first, f"filler-{number}")
        eventually(lambda: snapshot_index() >= last_index, SOON_S, "a snapshot has the first stage")
        first.stop()
        cluster.start(first)
    saved_index = snapshot_index()
    write_stage(cluster, LOG)
    save_responses(cluster)
    assert snapshot_index() == saved_index, "the second stage is only in the log"


def write_stage(cluster: Cluster, stage: str) -> None:
    fixture = cluster.fixture
    for machine in cluster.site.machines:
        accepts_write(machine, "started")
        write_records(machine.api, fixture.agent_records(stage))
    write_records(cluster.first.api, fixture.stage_records(stage))
    if records := fixture.agentless_records(stage):
        with gateway_replica(cluster) as api:
            write_records(api, records)


def write_records(api: Api, records: list[Record]) -> None:
    for record in records:
        record.write(api)


@contextmanager
def gateway_replica(cluster: Cluster) -> Generator[Api]:
    site, host = cluster.site, cluster.fixture.host(9)
    flags = [f"-servers={cluster.first.host}:{PORTS.server}", "-node=replica", f"-client={host}", *PORTS.flags("http", "dns", "grpc")]
    process = Running(site.program, site.directory, ["gateway", *flags])
    try:
        with closing(Api(f"{host}:{PORTS.http}")) as api:
            eventually(lambda: api.get("/v1/catalog/nodes").is_success, SOON_S, "the replica serves")
            yield api
    finally:
        process.kill()


def link_both_ways(cluster: Cluster) -> None:
    with Site(cluster.site.directory / "west", f"-admission-port={ADMISSION_PORT}", "-datacenter=west", ports=PORTS) as site:
        site.program = cluster.site.program
        west = site.machine("w1", host=cluster.fixture.host(8)).start("-server", "-init")
        west.api.act_for(west.admin_token)
        accepts_write(west, "started")
        for provider, reader, name in ((west, cluster.first, "west"), (cluster.first, west, "east")):
            send(provider.api, "PUT", "/v1/acl/policy", {"Name": "shared", "Rules": 'service_prefix "" { policy = "read" }'})
            invitation = send(provider.api, "PUT", "/v1/links/inbound/reader", {"Policies": ["shared"], "TTL": "2m"})["Invitation"]
            send(reader.api, "PUT", "/v1/links/outbound", {"Invitation": invitation, "Name": name})


def save_responses(cluster: Cluster) -> None:
    """Also proves that the release itself has every record."""
    fixture, api = cluster.fixture, cluster.first.api
    for machine in cluster.site.machines:
        for record in (each for stage in STAGES for each in fixture.agent_records(stage)):
            record.read(machine.api)
    responses = eventually(lambda: {each.name: each.read(api) for each in fixture.catalog_records()}, 10, "the release has all records")
    (cluster.site.directory / archives.RESPONSES).write_text(json.dumps(responses, indent=1))


def save_backups(cluster: Cluster) -> None:
    """Saves a file in each format. In a secure cluster with a backup key, the default one is encrypted."""
    fixture, directory = cluster.fixture, cluster.site.directory / archives.BACKUPS
    directory.mkdir()
    forms: dict[str, list[str]] = {"default.snap": []}
    if fixture.is_at_least("0.3.0"):
        forms["native.snap"] = ["-format=rostra"]
    if cluster.secrets.exists():
        forms = {f"{name}.age": flags for name, flags in forms.items()} | {"plain.snap": ["-plain"]}
    for name, flags in forms.items():
        cluster.first.cli("snapshot", "save", *flags, str(directory / name))


def stored_paths(cluster: Cluster) -> list[Path]:
    """Returns the files and directories of a fixture. An archive cannot hold sockets."""
    names = (*cluster.fixture.servers, *cluster.fixture.clients, "secrets", archives.BACKUPS, archives.RESPONSES, archives.ETCD_DUMP)
    tops = [cluster.site.directory / name for name in names]
    return [path for top in tops for path in (top, *sorted(top.rglob("*"))) if path.is_dir() or path.is_file()]


def remove_traces(file: Path, names: list[str]) -> None:
    """Replaces this machine's boot ID, so that every machine opens the file as after a reboot. Fails if it has one of the names."""
    content = file.read_bytes()
    if file.name == "roles.json":
        file.write_bytes(content.replace(boot_id().encode(), OTHER_BOOT))
    found = [name for name in (*names, boot_id()) if name.encode() in file.read_bytes()]
    assert not found, f"{file} names this machine: {found}"


if __name__ == "__main__":
    main()
