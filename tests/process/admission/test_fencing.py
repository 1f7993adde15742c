"""A store that checks fencing tokens accepts the next holder of a lock after all servers were lost, whichever way they return."""

import signal
from pathlib import Path

import pytest

from tests.process.admission.secrets import init, token_in
from tests.process.deploy.previous import NoHistory, commit_of, prepared_version
from tests.process.harness.defaults import SOON_S
from tests.process.harness.http import index_of
from tests.process.harness.machines import site_in
from tests.support.sizes import sized
from tests.support.waiting import eventually

from .fenced_store import Store

LOST_S = sized(0, full=600)
"""The holders write at least so long after the last backup."""


def released(version):
    try:
        return prepared_version(commit_of(version))
    except NoHistory as error:
        pytest.skip(str(error))


@pytest.mark.parametrize("saved_by", ["this version", "version 0.5"])
def test_all_servers_are_lost_and_start_from_the_backup_at_new_addresses(tmp_path: Path, saved_by: str) -> None:
    """The steps of recovery.md."""
    with site_in(tmp_path) as site:
        present, store, destination = site.program, Store(), tmp_path / "saved"
        old, new = ([site.machine(f"{name}-{number}") for number in (1, 2, 3)] for name in ("old", "new"))
        if saved_by == "version 0.5":
            site.program = released("0.5.0")
        secrets = init(site, "secrets", "-servers=" + ",".join(f"{each.host}:{site.admission_port}" for each in old))
        site.token, as_always = token_in(secrets), (f"-init-from={secrets}/cluster.json", "-bootstrap-expect=3")
        for server in old:
            server.start(*as_always)
        desk = site.machine("desk").start(f"-invite-file={secrets}/invite").serves()
        store.is_written_by_holder(desk, "saved", site.token)
        destination.mkdir()
        desk.cli("snapshot", "save", str(destination / "last.snap"))
        store.is_written_by_many(desk, site.token, LOST_S)
        index = desk.api.get("/v1/kv/newer").headers["X-Consul-Index"]
        for server in old:
            server.destroy()

        site.program = present
        if saved_by == "version 0.5":
            desk.kill()
            desk.start()
        first = new[0].start("-server", f"-init-from={destination}", f"-backup-key-file={secrets}/backup.key").serves()
        first.cli("secrets", "export", "-servers=" + ",".join(f"{each.host}:{site.admission_port}" for each in new), str(secrets))
        for server in new[1:]:
            server.start(*as_always)
        eventually(lambda: first.run("join", desk.host).returncode == 0, SOON_S)
        eventually(lambda: desk.voters() == {each.name for each in new}, SOON_S, "the client has returned, and three servers vote")

        gone = desk.serves().api.get(f"/v1/kv/newer?index={index}&wait=10m", within_s=SOON_S)
        assert (gone.status_code, int(gone.headers["X-Consul-Index"]) > int(index)) == (404, True)
        store.accepts_next_holders(desk, site.token)


def test_servers_that_bootstrap_together_have_small_indexes_until_a_restore(tmp_path: Path) -> None:
    with site_in(tmp_path) as site:
        store, file, old = Store(), str(tmp_path / "last.snap"), site.machine("old").start("-server", "-bootstrap").serves()
        store.is_written_by_holder(old, "saved")
        old.cli("snapshot", "save", file)
        store.is_written_by_many(old)
        old.destroy()

        one, two = site.machine("one"), site.machine("two")
        one.start("-server", "-bootstrap-expect=2")
        two.start("-server", "-bootstrap-expect=2", f"-retry-join={one.host}").serves()
        assert index_of(two.api.get("/v1/kv/serves")) < 1000
        assert "Clients with 32-bit indexes will fail" in two.run("snapshot", "restore", file).stderr
        store.accepts_next_holders(one.serves())


def test_a_backup_that_is_ahead_of_the_clock_is_no_reason_to_fall(tmp_path: Path) -> None:
    with site_in(tmp_path) as site:
        store, file = Store(), str(tmp_path / "last.snap")
        old = site.first("old", f"-hcl=raft_first_index = {2**52}")
        store.is_written_by_holder(old, "saved", site.token)
        old.cli("snapshot", "save", file)
        store.is_written_by_many(old, site.token)
        old.destroy()
        new = site.machine("new").start(f"-init-from={file}").serves()
        store.accepts_next_holders(new, site.token)
        assert "Check the server's clock: the index of the backup is ahead of it" in new.output


def test_a_cluster_with_large_indexes_upgrades_and_recovers_twice_from_its_backup(tmp_path: Path) -> None:
    with site_in(tmp_path) as site:
        present, store, file = site.program, Store(), str(tmp_path / "last.snap")
        site.program = released("0.6.0")
        old = site.first("old")
        store.is_written_by_holder(old, "saved", site.token)
        assert store.highest["fence of saved"] > 10**12
        old.cli("snapshot", "save", file)
        site.program = present
        store.accepts_next_holders(old.stop(signal.SIGTERM).start().serves(), site.token)
        old.destroy()

        first = site.machine("first").start(f"-init-from={file}").serves()
        store.accepts_next_holders(first, site.token)
        first.destroy()

        second = site.machine("second").start("-server", "-bootstrap").serves()
        assert "fencing" not in second.run("snapshot", "restore", file).stderr
        store.accepts_next_holders(second.serves())
