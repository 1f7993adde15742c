"""What the operator of a server on a real etcd meets over the years: new secrets, tight limits, a full database, an upgrade."""

import contextlib
import json
import random
import shutil
from pathlib import Path

import pytest

from tests.support.waiting import eventually

from ..deploy.previous import LAST, NoHistory, commit_of, prepared_version
from ..harness import machines
from ..harness.etcd import NETWORK as ETCD_NETWORK
from ..harness.etcd import Etcd, Files, started
from ..harness.http import index_of
from ..harness.machines import servers_in
from ..tls.pki import Pki
from .cluster import LONG_LEASES, NETWORK, PREFIX, USER, on_etcd
from .keys import VALUE_BYTES, has, put, store

pytestmark = [pytest.mark.process, pytest.mark.interop("etcd", "etcdctl"), pytest.mark.timeout(300)]


def test_a_reload_takes_a_new_password_and_the_certificates_of_a_new_authority(tmp_path: Path) -> None:
    files = Files(tmp_path / "ca.pem", tmp_path / "cert.pem", tmp_path / "key.pem")

    def issue(name: str, days: int) -> None:
        pki = Pki(tmp_path / name)
        made = pki.make("server", f"-additional-ipaddress={ETCD_NETWORK}.1", f"-days={days}")
        for source, target in zip((pki.ca_file, *made), (files.ca, files.cert, files.key), strict=True):
            shutil.copy(source, target)

    issue("old", 365)
    password = tmp_path / "password"
    password.write_text(USER[1])
    tls = f'ca_file = "{files.ca}" cert_file = "{files.cert}" key_file = "{files.key}"'
    with started(Etcd(tmp_path, 1, files=files)) as etcd:
        etcd.switch_auth_on(PREFIX, *USER)
        block = f'-hcl=etcd {{ endpoints = ["{etcd.members[0].url}"] user = "{USER[0]}" password_file = "{password}" {tls} }}'
        with machines.started(servers_in(tmp_path, 1, ["-consensus-engine=etcd", block], first_host=1, network=NETWORK)) as rostra:
            (server,) = rostra.machines
            files.key.write_text("half written")
            refused = server.api.put("/v1/agent/reload")
            assert refused.is_error
            assert str(files.key) in refused.text
            store(server, "before")

            issue("new", 9)
            etcd.members[0].kill()
            etcd.start()
            etcd.ctl("user", "passwd", USER[0], "--interactive=false", stdin="another\n")
            password.write_text("another")
            assert server.api.put("/v1/agent/reload").status_code == 200
            store(server, "after")
            eventually(lambda: "certificate expires soon" in server.process.output, 10, "the new certificate is watched")


def test_a_small_etcd_takes_twice_its_quota_and_a_full_one_is_still_read(tmp_path: Path) -> None:
    """Snapshots are larger than a request to this etcd may be."""
    rng = random.Random(1)
    flags = ['-hcl=etcd { compact = true } performance { rpc_hold_timeout = "2s" }']
    with (
        started(Etcd(tmp_path, 1, ["--max-request-bytes=262144"], quota_bytes=32 << 20)) as etcd,
        machines.started(on_etcd(tmp_path, etcd, flags, count=1)) as rostra,
    ):
        (server,) = rostra.machines
        for number in range(340):
            store(server, f"key-{number % 3}", value := rng.randbytes(VALUE_BYTES))
        eventually(lambda: "raise --max-request-bytes" in put(server, "large", bytes(2 * VALUE_BYTES)), 20, "a large write is told why")

        server.kill()
        etcd.fill(VALUE_BYTES)
        for lease in etcd.leases():
            with contextlib.suppress(OSError):  # it has just ended
                etcd.ctl("lease", "revoke", lease)
        server.start()
        eventually(lambda: "space exceeded" in put(server, "refused"), 20, "a write is told why it is refused")
        watch = server.api.get("/v1/kv/refused?stale&index=1000000&wait=2s", within_s=10)  # the hold time passes without a leader
        assert (watch.status_code, server.leader()) == (404, "")
        has(server, "key-0", value)
        eventually(lambda: server.api.get("/v1/snapshot").status_code == 200, 20, "a backup is saved")

        etcd.make_space()
        store(server, "again")


def test_servers_of_the_last_release_and_of_this_version_share_a_log_and_its_snapshots(tmp_path: Path) -> None:
    try:
        released = prepared_version(commit_of(LAST))
    except NoHistory as reason:
        pytest.skip(str(reason))
    rng = random.Random(1)
    with started(Etcd(tmp_path, 1, LONG_LEASES)) as etcd:
        rostra = on_etcd(tmp_path, etcd, count=2)
        old, new = rostra.machines
        old.program = released
        old.flags.append('-hcl=raft_snapshot_threshold = 8 raft_snapshot_interval = "5s" raft_trailing_logs = 2')

        def is_trimmed_after(index: int) -> bool:
            found = etcd.ctl("get", f"{PREFIX}snapshot", "--print-value-only")
            return bool(found) and json.loads(found)["log_from"] > index

        with contextlib.ExitStack() as stack:
            stack.callback(rostra.stop)
            old.start()
            for number in range(12):
                store(old, f"old-{number}", b"old")
            eventually(lambda: is_trimmed_after(2), 30, "the old server has made a snapshot")
            new.start()
            has(new, "old-0", b"old")
            store(new, "through-the-old-leader")

            old.kill()
            store(new, "first", value := rng.randbytes(VALUE_BYTES))
            index = index_of(new.api.get("/v1/kv/first"))
            for _ in range(60):
                store(new, "large", value)
            eventually(lambda: put(new, "large", value) and is_trimmed_after(index), 60, "the log is trimmed by its size")
            old.start()
            has(old, "first", value)
            store(old, "last", b"old")
            has(new, "last", b"old")
            store(new, "beside-the-old-follower", b"new")
            has(old, "beside-the-old-follower", b"new")
            assert rostra.wait_for_leader() is new
