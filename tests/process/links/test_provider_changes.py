"""A link while the provider revokes it, rotates its secrets, restores a backup, and loses all servers."""

import re
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from rostra.common.model.admission import MAX_FORMER
from tests.process.admission.split_servers import load_token
from tests.process.harness.defaults import SOON_S
from tests.process.harness.http import index_of
from tests.support.sizes import sized
from tests.support.waiting import eventually

from .clusters import WEB_ADDRESS, Pair, pair_in


def wait_for_new_data(pair: Pair, name: str = "west") -> None:
    """Reads a new service at each server of the reader, so that no cache can hide a broken link."""
    service = f"web-{uuid.uuid4().hex}"
    pair.provider.register(service)
    path = f"/v1/catalog/service/{service}?dc={name}"
    eventually(lambda: all(server.api.get(path).raise_for_status().json() for server in pair.reader.servers), SOON_S)


def wait_for_refusal(pair: Pair, name: str = "west") -> None:
    pair.wait_for_state("refused", name)
    servers = pair.reader.servers
    eventually(lambda: all(each.dns.code(f"web.service.{name}.consul") == "SERVFAIL" for each in servers), SOON_S)
    eventually(lambda: all(each.api.get(f"/v1/health/service/web?dc={name}&stale").is_error for each in servers), SOON_S)
    assert name in pair.reader.first.api.get("/v1/catalog/datacenters").json()


def wait_for_current_authority(pair: Pair) -> None:
    current = pair.provider.first.api.get("/v1/operator/secrets/holders").json()["Fingerprints"][0]
    eventually(lambda: pair.reader.links("outbound")["west"]["Fingerprint"] == current, 2 * SOON_S)


@pytest.mark.parametrize("command", ["link revoke east", "node remove link-east"])
def test_revocation_ends_reads_until_a_new_invitation(pair: Pair, command: str) -> None:
    pair.link()
    reader, provider = pair.reader.first, pair.provider.first
    assert re.search(r"link-east +link .* reporting +shared", provider.cli("node", "list"))
    eventually(lambda: reader.dns.addresses("web.service.west.consul") == [WEB_ADDRESS], SOON_S)
    path = "/v1/health/service/web?dc=west"
    with ThreadPoolExecutor() as pool:
        blocking = pool.submit(reader.api.get, f"{path}&index={index_of(reader.api.get(path))}&wait=10m", within_s=SOON_S)
        assert "gossip key" not in provider.cli(*command.split())
        wait_for_refusal(pair)
        assert blocking.result().is_error
    assert "east" not in pair.provider.links("inbound")
    pair.link()
    wait_for_new_data(pair)


def test_a_reader_follows_ca_rotations_that_it_missed(pair: Pair) -> None:
    pair.link()
    pair.network.cut()
    try:
        for _ in range(sized(2, full=MAX_FORMER)):
            pair.provider.first.cli("rotate", "authority")
    finally:
        pair.network.heal()
    wait_for_current_authority(pair)
    wait_for_new_data(pair)


def test_a_restore_keeps_current_links_and_revives_no_revoked_one(pair: Pair, tmp_path: Path) -> None:
    provider, backup = pair.provider, str(tmp_path / "saved.snap")
    pair.link("revoked", "revoked")
    provider.first.cli("snapshot", "save", backup)
    provider.first.cli("link", "revoke", "revoked")
    pair.link()
    provider.first.cli("snapshot", "restore", f"-key-file={provider.secrets}/backup.key", backup)
    assert "revoked" not in provider.links("inbound")
    wait_for_new_data(pair)
    wait_for_refusal(pair, "revoked")


def test_rotate_all_keeps_only_the_named_links(pair: Pair) -> None:
    provider = pair.provider
    pair.link()
    pair.link("dropped", "dropped")
    pair.invite("pending")
    keep = ",".join(["link-east", *(each.name for each in provider.servers)])
    done = provider.first.run("rotate", "all", f"-keep={keep}", "-yes", "-etcd-login-revoked", str(provider.secrets))
    assert done.returncode == 0, done.stderr
    load_token(provider.site)
    provider.serves()
    assert re.search(r"keep +link +link-east", done.stdout)
    assert "Removed: link link-dropped" in done.stdout
    assert "trusts the compromised CA" in done.stderr
    assert "replica" not in done.stdout + done.stderr
    assert list(provider.links("inbound")) == ["east"]
    wait_for_refusal(pair, "dropped")
    if sized(False, full=True):  # the next report can take a minute
        wait_for_current_authority(pair)
    wait_for_new_data(pair)


def test_a_provider_that_awaits_its_restore_is_down_and_not_revoked(tmp_path: Path) -> None:
    with pair_in(tmp_path) as pair:
        reader, provider, backup = pair.reader.first, pair.provider, str(tmp_path / "saved.snap")
        pair.link()
        eventually(lambda: all(reader.dns.addresses("web.service.west.consul") == [WEB_ADDRESS] for _ in range(5)), SOON_S)
        provider.first.cli("snapshot", "save", backup)
        provider.first.destroy()
        provider.first.start(f"-init-from={provider.secrets}/cluster.json", "-bootstrap-expect=1").serves()
        reader.process.wait_for_line("link report failed.*(new cluster|refused.*(not a member|does not match any member))", SOON_S)
        assert pair.reader.links("outbound")["west"]["State"] == "down"
        assert reader.dns.addresses("web.service.west.consul") == [WEB_ADDRESS]
        provider.first.cli("snapshot", "restore", f"-key-file={provider.secrets}/backup.key", backup)
        wait_for_new_data(pair)
        provider.first.cli("link", "revoke", "east")
        wait_for_refusal(pair)


def test_a_link_recovers_after_the_provider_loses_all_servers(pair: Pair, mode: str, tmp_path: Path) -> None:
    """Runs last, because it leaves the provider with one server."""
    provider, backup = pair.provider, tmp_path / "saved.snap"
    pair.link("recovered", "recovered")
    provider.first.cli("snapshot", "save", str(backup))
    wait_for_new_data(pair, "recovered")
    for machine in provider.site.machines:
        machine.destroy()
    prefix = ["-etcd-prefix=/recovered/"] if mode == "etcd" else []
    (provider.splits or provider.servers)[0].start(f"-init-from={backup}", f"-backup-key-file={provider.secrets}/backup.key", *prefix)
    provider.first.serves()
    wait_for_new_data(pair, "recovered")
    eventually(lambda: re.search(r"other clusters read this one: [^.]*recovered", provider.catalogs[0].output), SOON_S)
    assert "link-recovered is not a member" not in pair.reader.catalogs[0].output, "a refusal would have discarded the reader's caches"
