"""The newest scheduled backup brings back the present members and secrets, without a backup manually."""

from pathlib import Path

import pytest

from tests.process.deploy.previous import NoHistory, commit_of, prepared_version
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


def test_a_server_of_the_released_version_reads_the_tag_and_is_named(tmp_path: Path) -> None:
    try:
        released = prepared_version(commit_of("0.4.0"))
    except NoHistory as error:
        pytest.skip(str(error))
    with site_in(tmp_path) as site:
        new = site.first("new", '-hcl=autopilot { server_stabilization_time = "1h" }')  # so that it stays the leader
        present, site.program = site.program, released
        old = site.machine("old").start(f"-invite={new.invite(Server=True)}").serves()
        site.program = present
        eventually(lambda: (said := verdict(old)).startswith("passing") and "2 of 2" in said, SOON_S)
        done = new.run("rotate", "backup-key", str(tmp_path / "backup.key"))
        assert (done.returncode, "0.4 runs on old" in done.stderr, "Save a backup now" in done.stdout) == (0, True, True), done.stderr
        eventually(lambda: (said := verdict(new)).startswith("passing") and "Backups of old may lack" in said, SOON_S)
        assert old.cli("snapshot", "save", f"-key-file={tmp_path / 'backup.key'}", str(tmp_path / "old.snap")).startswith(
            "Saved and verified"
        )
