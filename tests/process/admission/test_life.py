"""The life of a cluster that began with ``-init``. ``ROSTRA_TEST_LIFETIME_S=60`` gives its certificates a full minute."""

import os
import shutil
from datetime import UTC, datetime
from pathlib import Path

import pytest

from tests.process.harness.defaults import SOON_S
from tests.process.harness.deployment import ROLES
from tests.process.harness.machines import Machine, site_in
from tests.support.waiting import eventually

from .load import PATIENT, load_on

LIFETIME_S = int(os.environ.get("ROSTRA_TEST_LIFETIME_S", "20"))
SHORT_LIVES = f'-hcl=certificate_lifetime = "{LIFETIME_S}s"'
OFTEN = '-hcl=backup { interval = "5s" }'


def renewals(*machines: Machine) -> int:
    return min(each.output.count("certificate renewed") for each in machines)


def next_backup(server: Machine, copy: Path) -> str:
    """Copies a scheduled backup that is begun after this call."""
    begun = f"{datetime.now(UTC):%Y%m%dT%H%M%SZ}.snap"

    def copied() -> bool:
        newest = max((server.data / "backups").glob("*.snap"))
        return newest.name.rpartition("-")[2] > begun and bool(shutil.copy(newest, copy))

    eventually(copied, SOON_S, "a new backup")
    return str(copy)


def backups_verdict(machine: Machine) -> str:
    return str(next(each["text"] for each in machine.api.get("/v1/console/status").json()["verdicts"] if each["subject"] == "backups"))


def have_ended(*machines: Machine) -> None:
    eventually(lambda: all(each.valid_until < datetime.now(UTC) for each in machines), SOON_S + LIFETIME_S, "the certificates have ended")


@pytest.mark.timeout(600 + 4 * LIFETIME_S)
def test_a_cluster_outlives_its_certificates_its_first_server_and_all_servers(tmp_path: Path) -> None:
    with site_in(tmp_path, SHORT_LIVES, PATIENT) as site:
        first = site.first("one", OFTEN)
        invitation = first.cli("invite", "-server").strip()
        two, three = (site.machine(name).start(f"-invite={invitation}", OFTEN) for name in ("two", "three"))
        client = site.machine("client").start(f"-invite={first.invite()}").serves()
        eventually(lambda: client.voters() == {"one", "two", "three"}, SOON_S)
        assert not (client.data / "admission" / "authority-key.pem").exists()

        with load_on(client):
            eventually(lambda: renewals(first, two, three, client) >= 3, SOON_S + 2 * LIFETIME_S)

        # The first certificates have ended by now, and an election needs new connections. Any server admits.
        first.destroy()
        four = site.machine("four").start(f"-invite={two.serves().invite(Server=True)}").serves()
        eventually(lambda: client.voters() == {"two", "three", "four"}, SOON_S)
        eventually(lambda: "3 of 3" in backups_verdict(client), SOON_S)

        # Everything is off beyond the end. The used invitation in the command line does no harm.
        everybody = (client, two, three, four)
        for machine in everybody:
            machine.kill()
        have_ended(*everybody)
        for machine in everybody:
            machine.start()
        for machine in everybody:
            machine.serves()

        # A backup has the gossip key of its time.
        key = client.cli("keygen").strip()
        (old,) = eventually(lambda: two.api.get("/v1/operator/keyring").json()[-1]["Keys"], SOON_S)
        for step in (f"-install={key}", f"-use={key}", f"-remove={old}"):
            eventually(lambda step=step: two.cli("keyring", step), SOON_S)
        assert client.api.put("/v1/kv/kept", "value").is_success
        backup, old_token = next_backup(two, tmp_path / "backup.snap"), site.token
        for server in (two, three, four):
            server.destroy()
        have_ended(client)

        new = site.first("five", f"-init-from={backup}")
        restored = new.run("snapshot", "restore", backup)
        assert (restored.returncode, "a different CA" in restored.stdout + restored.stderr) == (0, False)
        new.serves().cli("join", client.host)
        site.token = old_token
        assert client.serves().api.get("/v1/kv/kept?raw").json() == "value"
        assert client.valid_until > datetime.now(UTC)

        secrets = (invitation, old_token, new.admin_token, key, old, "PRIVATE KEY")
        assert [each.name for each in site.machines for secret in secrets if secret in each.output] == []


def test_six_processes_share_one_admission_and_follow_its_renewals(tmp_path: Path) -> None:
    with site_in(tmp_path, '-hcl=certificate_lifetime = "12s"') as site:
        server = site.first("six", roles=ROLES[::-1])
        eventually(lambda: renewals(server) >= 3, SOON_S)  # so the certificate of the start has ended
        site.machine("client").start(f"-invite={server.invite()}").serves()
