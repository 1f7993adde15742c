"""The newest scheduled backup brings back the present members and secrets, without a backup manually."""

from pathlib import Path

import pytest

from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import Machine, site_in
from tests.support.waiting import eventually

pytestmark = pytest.mark.process


def verdict(machine: Machine) -> str:
    (found,) = (each for each in machine.api.get("/v1/console/status").json()["verdicts"] if each["subject"] == "backups")
    return f"{found['state']}: {found['text']}"


def test_a_total_loss_directly_after_changes_loses_none_of_them(tmp_path: Path) -> None:
    destination, key = tmp_path / "backups", tmp_path / "backup.key"
    with site_in(tmp_path) as site:
        first = site.first("first", f"-backup-to={destination}")
        invitation = first.invite(Server=True)
        second = site.machine("second").start(f"-invite={invitation}", f"-backup-to={destination}", '-hcl=backup { seal_to = "off" }')
        client, gone = (site.machine(name).start(f"-invite={first.invite()}").serves() for name in ("client", "gone"))
        eventually(lambda: client.voters() == {"first", "second"}, SOON_S)
        eventually(lambda: "overrides it on second" in client.cli("rotate", "status"), SOON_S)
        assert ("remove it on second" in client.run("rotate", "backup-key", str(key)).stderr, key.exists()) == (True, False)

        second.kill()
        second.start(f"-invite={invitation}", f"-backup-to={destination}").serves()
        eventually(lambda: "overrides it" not in client.cli("rotate", "status"), SOON_S)
        # There was no leader during that restart, so a backup may have failed. The command reports such a failure instead of waiting.
        eventually(lambda: all(each["Current"] for each in client.api.get("/v1/operator/secrets").json()["Backups"]["Servers"]), SOON_S)
        assert "The newest backup contains the current" in client.cli("rotate", "backup-key", str(key))
        recipient = key.read_text().split()[3]
        assert client.cli("snapshot", "save", f"-key-file={key}", str(tmp_path / "by-hand.snap")).startswith("Saved and verified")

        assert "Save a backup now" not in client.cli("rotate", "authority")
        gone.kill()
        client.cli("node", "remove", "gone")
        assert f"It is encrypted to {recipient}." in eventually(lambda: (said := verdict(client)).startswith("passing") and said, SOON_S)
        before = client.api.get("/v1/operator/secrets").json()["Fingerprint"]
        for server in (first, second):
            server.destroy()

        first.start("-server", f"-init-from={destination}", f"-backup-key-file={key}").serves()
        now = client.serves().api.get("/v1/operator/secrets").json()
        assert (now["Fingerprint"], now["Backups"]["Key"]) == (before, recipient)
        assert "gone" not in client.cli("node", "list")
