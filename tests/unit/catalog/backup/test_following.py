"""Backups follow the members, the secrets and the backup key. The catalog, the schedule and the status are the real ones."""

import os
import time
import uuid

import pytest
from msgspec.structs import replace
from prometheus_client import REGISTRY

from rostra.catalog.backup import schedule
from rostra.common.backup.reader import SnapshotReader
from rostra.common.backup.seal import new_key, private_keys, unseal
from rostra.common.model.access import MANAGEMENT_POLICY, AccessKind, Invitation, Link, Membership, RemoveAccess, SetAccess, Token
from rostra.common.model.admission import node_accessor
from rostra.common.role_clients.secrets import SecretKind, SecretsClient
from rostra.errors import BadRequest, Conflict
from rostra.gateway.status.backups import backups_verdict

from ..admission.rotating import admitted, reports, world  # noqa: F401 (a fixture)
from ..conftest import IDENTITY
from ..helpers import member
from .scheduled import HOUR, KEY, RECIPIENT, Server, damage


class SecureServer(Server):
    def __init__(self, catalog, directory):
        super().__init__(catalog, directory)
        self.world, self.secrets = catalog, SecretsClient(catalog.channel)

    async def backup_status(self):
        shown = member(IDENTITY.name, server=True, backup=self.schedule.report.tag_value)
        return backups_verdict([shown], self.now, await self.secrets.recovery_mark())

    def newest(self):
        """The secrets and the accessor IDs in the file with the latest time."""
        path = max(self.directory.iterdir(), key=lambda each: each.name.rpartition("-")[2])
        parts, reader = [path.read_bytes()], SnapshotReader()
        records = list(reader.read(unseal(parts, private_keys(KEY)) if path.suffix == ".age" else parts))
        return reader.meta.cluster_secrets, {each.accessor_id for each in records if isinstance(each, Token)}

    def present(self):
        return self.parts.cluster_secrets(), {each.accessor_id for each in self.parts.driver.state.store.access.tokens.values()}


@pytest.fixture
async def server(world, tmp_path):  # noqa: F811
    server = SecureServer(world, tmp_path)
    server.web_secret = await admitted(world, "web")
    server.invitation = (await world.access.invite(Invitation()))[0].accessor_id
    await server.after(0)
    assert (await server.backup_status()).state == "passing"
    return server


def new_token(*policies):
    return SetAccess(Token(str(uuid.uuid4()), str(uuid.uuid4()), policies=tuple(map(Link, policies))), create=True)


CHANGES = {
    "authority": lambda server: server.secrets.start_rotation(SecretKind.AUTHORITY),
    "gossip key": lambda server: server.secrets.start_rotation(SecretKind.GOSSIP_KEY),
    "backup key": lambda server: server.secrets.change_backup_key(RECIPIENT),
    "management token": lambda server: server.parts.writes.write(new_token(MANAGEMENT_POLICY)),
    "invitation": lambda server: server.world.access.invite(Invitation()),
    "revocation": lambda server: server.parts.writes.write(RemoveAccess(AccessKind.TOKEN, server.invitation)),
    "admission": lambda server: admitted(server.world, "db", "10.0.0.8"),
    "removal": lambda server: server.parts.writes.write(RemoveAccess(AccessKind.TOKEN, node_accessor("web"))),
}


@pytest.mark.ci
@pytest.mark.parametrize("change", CHANGES)
async def test_the_status_warns_from_a_change_until_the_newest_file_has_it(server, change):
    await CHANGES[change](server)
    assert (await server.backup_status()).state == "warning", "the server has not noticed the change yet"
    await server.after(0)  # in the second of the first backup
    assert (await server.backup_status()).state == "passing"
    assert server.newest() == server.present()


async def test_a_report_and_an_ordinary_token_cause_no_backup(server):
    await reports(server.world).accept("web", server.web_secret, Membership(address="10.0.0.9", epoch=1))
    await server.parts.writes.write(new_token())
    assert not server.schedule.is_due()
    assert (await server.backup_status()).state == "passing"


@pytest.mark.ci
async def test_a_server_that_starts_does_not_vouch_for_its_files(server):
    await CHANGES["removal"](server)
    server.restart()
    assert (await server.backup_status()).state != "passing"
    await server.after(1)
    assert server.newest() == server.present()


@pytest.mark.ci
async def test_a_change_during_a_save_causes_another(server, monkeypatch):
    verify = schedule._verify

    async def verify_after_a_removal(*arguments):
        await CHANGES["removal"](server)
        await verify(*arguments)

    monkeypatch.setattr(schedule, "_verify", verify_after_a_removal)
    await server.after(HOUR)
    assert (await server.backup_status()).state == "warning"
    await server.after(0)
    assert (server.newest(), (await server.backup_status()).state) == (server.present(), "passing")


@pytest.mark.ci
async def test_the_file_with_a_change_comes_after_that_of_a_server_whose_clock_is_ahead(server):
    ahead = SecureServer(server.world, server.directory.parent)
    ahead.now, ahead.parts = server.now + 600, replace(server.parts, identity=replace(IDENTITY, name="ahead"))
    ahead.restart()
    await ahead.after(0)
    await CHANGES["removal"](server)
    await server.after(1)
    assert server.newest() == server.present()
    assert not server.schedule.is_due()


@pytest.mark.ci
async def test_a_burst_pushes_out_no_hourly_backup_and_delays_none(server):
    hourly = await server.after(HOUR)
    for _ in range(10):
        await CHANGES["invitation"](server)
        names = await server.after(HOUR // 12)
    assert names[:-2] == hourly
    first, _, last = await server.after(2 * HOUR // 12)
    assert (first, last > names[-1]) == (hourly[-1], True)


@pytest.mark.ci
async def test_changes_are_collected_for_ten_times_the_duration_of_a_save(server, monkeypatch):
    class Clock:
        """Stands for the module ``time``, and for the pauses of the schedule."""

        now_s = time.monotonic() + schedule.MIN_PAUSE_S

        def monotonic(self):
            return self.now_s

    clock, saves, lags = Clock(), [], []

    async def verify_slowly(*_):
        saves.append(clock.now_s)
        clock.now_s += 3

    def on_tick():
        clock.now_s += 1
        server.parts.driver.state.store.access.tokens.credentials_digest += 1
        lags.append(REGISTRY.get_sample_value("rostra_backup_lag_seconds", {"destination": "folder"}))
        if len(saves) == 4:
            raise EOFError
        return True

    for name, value in (("time", clock), ("TICK_INTERVAL_S", 0.0), ("_verify", verify_slowly)):
        monkeypatch.setattr(schedule, name, value)
    server.restart()
    with pytest.raises(EOFError):
        await server.schedule.run(on_tick)
    assert all(33 <= round(later - earlier) <= 34 for earlier, later in zip(saves, saves[1:], strict=False))  # noqa: RUF007
    assert 25 <= max(lags) <= 34


async def test_a_failed_save_names_the_key_of_the_file_that_exists(server, monkeypatch):
    await CHANGES["backup key"](server)
    await server.after(1)
    await server.secrets.change_backup_key(new_key()[1])
    damage(monkeypatch, server)
    await server.after(1)
    backup_status = await server.backup_status()
    assert (backup_status.state, f"It is encrypted to {RECIPIENT}." in backup_status.text) == ("warning", True)
    assert len(os.listdir(server.directory)) == 2


async def test_the_backup_key_is_not_changed_against_the_setting_of_a_server(server):
    catalog = server.world
    own = catalog.role.members.members[IDENTITY.name]
    catalog.gossip.change(replace(own, tags={**own.tags, "seal": RECIPIENT[-8:]}))
    await catalog.until(lambda: "seal" in catalog.role.members.members[IDENTITY.name].tags)
    with pytest.raises(Conflict, match=f"remove it on {IDENTITY.name}"):
        await server.secrets.change_backup_key(new_key()[1])
    with pytest.raises(BadRequest, match="public half"):
        await server.secrets.change_backup_key(KEY.split()[-1])
    assert (await server.secrets.status()).backup_key == ""
    status = await server.secrets.change_backup_key(RECIPIENT)
    assert (status.backup_key, [each.own_key for each in status.saving_servers]) == (RECIPIENT, [RECIPIENT[-8:]])
