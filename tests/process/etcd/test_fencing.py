"""Fencing tokens rise when the log on etcd is lost, with both ways of recovery."""

from pathlib import Path

import pytest

from ..admission.fenced_store import Store
from ..admission.secrets import init, token_in
from ..harness.etcd import Etcd, started
from ..harness.machines import site_in
from .cluster import PREFIX

pytestmark = [pytest.mark.process, pytest.mark.interop("etcd", "etcdctl")]


def test_indexes_start_small_and_rise_with_each_recovery_from_one_backup(tmp_path: Path) -> None:
    with (
        started(Etcd(tmp_path, 1)) as etcd,
        site_in(tmp_path, "-server", "-consensus-engine=etcd", f"-etcd-endpoint={etcd.endpoints[0]}") as site,
    ):
        store, file, server = Store(), str(tmp_path / "last.snap"), site.machine("server")
        secrets = init(site, "secrets", f"-servers={server.host}:{site.admission_port}")
        site.token, empty = token_in(secrets), f"-init-from={secrets}/cluster.json"
        store.is_written_by_holder(server.start(empty).serves(), "saved", site.token)
        server.cli("snapshot", "save", file)
        store.is_written_by_many(server, site.token)
        assert max(store.highest.values()) < 1000

        def lose_everything() -> None:
            server.destroy()
            etcd.ctl("del", "--prefix", PREFIX)

        lose_everything()
        server.start(f"-init-from={file}", f"-backup-key-file={secrets}/backup.key")
        store.accepts_next_holders(server.serves(), site.token)

        lose_everything()
        server.start(empty).serves().cli("snapshot", "restore", f"-key-file={secrets}/backup.key", file)
        store.accepts_next_holders(server.serves(), site.token)
        server.kill()
        store.accepts_next_holders(server.start().serves(), site.token)


def test_indexes_rise_when_only_etcd_loses_the_log(tmp_path: Path) -> None:
    with (
        started(Etcd(tmp_path, 1)) as etcd,
        site_in(tmp_path, "-server", "-consensus-engine=etcd", f"-etcd-endpoint={etcd.endpoints[0]}") as site,
    ):
        store, server = Store(), site.machine("server")
        store.is_written_by_many(server.start().serves())
        server.kill()
        etcd.ctl("del", "--prefix", PREFIX)
        store.accepts_next_holders(server.start().serves())
