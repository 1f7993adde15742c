"""The reader's links through a restore, ``rotate all`` and the loss of all servers."""

from pathlib import Path

from tests.process.admission.split_servers import load_token
from tests.process.harness.defaults import SOON_S
from tests.support.waiting import eventually

from .clusters import Pair


def test_links_survive_a_restore_a_rotation_and_the_loss_of_all_servers(own_pair: Pair, tmp_path: Path, mode: str) -> None:
    pair, reader, backup = own_pair, own_pair.reader, tmp_path / "backup"
    key = f"{reader.secrets}/backup.key"
    pair.link("removed", invited="earlier")
    reader.first.cli("snapshot", "save", str(backup))
    reader.first.cli("link", "remove", "removed")
    pair.link()

    restored = reader.first.run("snapshot", "restore", f"-key-file={key}", str(backup))
    assert "Skipped links" in restored.stdout + restored.stderr
    assert set(reader.links("outbound")) == {"west"}
    pair.wait_until_readable()

    keep = ",".join(each.name for each in reader.servers)
    output = reader.first.cli("rotate", "all", f"-keep={keep}", "-yes", "-etcd-login-revoked", str(reader.secrets))
    plan, _, advice = output.partition("Remaining manual steps")
    assert ["replace", "link", "west"] in [line.split()[:3] for line in plan.splitlines()]
    assert "rostra link revoke" in advice
    load_token(reader.site)
    reader.serves()
    pair.wait_until_readable()

    reader.first.cli("snapshot", "save", str(backup))
    for machine in reader.site.machines:
        machine.kill()
    new_log = ["-etcd-prefix=/recovered/"] if mode == "etcd" else []
    new = reader.site.machine("new").start("-server", f"-init-from={backup}", f"-backup-key-file={key}", *new_log)
    reader.servers = [new.serves()]
    pair.wait_until_readable()
    eventually(lambda: "Restored links to other clusters: west" in new.output, SOON_S)
    assert not any("PRIVATE KEY" in machine.output for machine in reader.site.machines)
