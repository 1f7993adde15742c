"""Replicas of DNS and the gateway in a secure cluster: they enter with an invitation, follow its secrets, and exit when removed."""

import signal

import httpx
import pytest

from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import site_in
from tests.support.ports import free_port
from tests.support.waiting import eventually

from .replicas import exits_as_removed, serves, start_replica
from .split_servers import init, load_token

pytestmark = [pytest.mark.process, pytest.mark.timeout(400)]


def test_replicas_follow_the_secrets_and_exit_when_they_are_removed(tmp_path):
    with site_in(tmp_path) as site:
        server = site.first("server")
        (file := tmp_path / "edge.invite").write_text(server.cli("invite", "-edge", "-ttl=never"))
        kept = start_replica(site, "kept", server, f"-invite-file={file}")
        frozen = start_replica(site, "frozen", server, f"-invite={server.invite()}")
        kept_name, frozen_name = serves(kept, server), serves(frozen, server)
        eventually(lambda: kept.api.get("/v1/console/cluster").json()["servers"][0]["roles"]["dns"]["state"] == "running", SOON_S)
        assert "only replicas" in site.machine("web").start(f"-invite-file={file}").refusal()
        assert [each["Node"] for each in kept.api.get("/v1/catalog/nodes").json()] == ["server"]
        assert "replicas" in server.cli("invite", "list")
        assert [line.split()[1] for line in kept.cli("node", "list").splitlines()[1:]] == ["replica", "replica", "server"]
        assert f"{frozen_name}  reporting" in eventually(lambda: kept.cli("status"), SOON_S)

        def authority():
            return server.api.get("/v1/operator/secrets/holders").json()["Fingerprints"][0]

        before = authority()
        frozen.processes[0].send(signal.SIGSTOP)
        kept.cli("rotate", "authority")
        assert authority() != before
        frozen.processes[0].send(signal.SIGCONT)
        serves(frozen, server)

        assert "gossip" not in server.cli("node", "remove", frozen_name)
        exits_as_removed(frozen)
        assert list(frozen.data.iterdir()) == []
        assert serves(frozen.start(), server) != frozen_name

        done = server.run("rotate", "all", f"-keep=server,{kept_name}", "-yes", str(tmp_path / "secrets"))
        assert done.returncode == 0, done.stderr
        assert "each replica that is not kept exits" in done.stderr
        exits_as_removed(frozen)
        assert "revoked" in frozen.start().refusal()
        load_token(site)
        kept.api.act_for(site.token)
        assert serves(kept, server) == kept_name
        serves(start_replica(site, "new", server, f"-invite-file={tmp_path / 'secrets' / 'edge.invite'}"), server)


def test_replicas_wait_for_the_restore_of_a_lost_cluster_and_sign_off(tmp_path):
    with site_in(tmp_path) as site:
        server = site.machine("server")
        server.start(init(site, server), "-bootstrap-expect=1", f"-backup-to={tmp_path / 'backups'}").serves()
        invitation = f"-invite-file={tmp_path / 'secrets' / 'invite'}"
        old = start_replica(site, "old", server, invitation)
        old_name = serves(old, server)
        server.api.register("printer", "127.0.0.9")
        eventually(lambda: old.dns.addresses("printer.node.consul") == ["127.0.0.9"], SOON_S)
        server.cli("snapshot", "save", str(tmp_path / "last.snap"))
        eventually(lambda: list((tmp_path / "backups").glob("dc1-*")), SOON_S)

        server.destroy()
        address = f"127.0.0.1:{free_port()}"
        new = start_replica(site, "new", server, invitation, f"-metrics-addr={address}")
        new.processes[0].wait_for_line("no server has admitted", SOON_S)
        server.start()
        old.processes[0].wait_for_line("(begun|bootstrapped) a new cluster", SOON_S)
        new.processes[0].wait_for_line("is waiting for a backup to be restored", SOON_S)
        with httpx.Client(base_url=f"http://{address}/health", timeout=SOON_S, trust_env=False) as probes:
            eventually(lambda: probes.get("live").status_code == 200, SOON_S)
            ready = probes.get("ready")
            assert (ready.status_code, ready.text) == (503, "not ready: waiting for admission to the cluster\n")
            assert old.dns.addresses("printer.node.consul") == ["127.0.0.9"]
            server.cli("snapshot", "restore", f"-key-file={tmp_path / 'secrets' / 'backup.key'}", str(tmp_path / "last.snap"))
            eventually(lambda: probes.get("connected").status_code == 200, SOON_S)
        assert serves(old, server) == old_name

        new.stop(signal.SIGINT)
        assert [each["Node"] for each in server.api.get("/v1/acl/nodes").json()] == [old_name, "server"]
