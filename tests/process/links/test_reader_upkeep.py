"""The reader with an expired certificate, and with a server of the last release."""

import signal
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from tests.process.deploy.previous import NoHistory, commit_of, prepared_version
from tests.process.harness.defaults import SOON_S
from tests.support.waiting import eventually

from .clusters import pair_in

LIFETIME_S = 20


def test_a_link_heals_after_a_partition_that_outlasts_its_certificate(tmp_path: Path) -> None:
    with pair_in(tmp_path, flags=[f'-hcl=certificate_lifetime = "{LIFETIME_S}s"']) as pair:
        pair.link()
        pair.network.cut()
        expired = datetime.now(UTC) + timedelta(seconds=LIFETIME_S + 1)
        pair.provider.first.stop(signal.SIGTERM).start().serves()  # no established connection survives
        pair.wait_for_state("down")
        eventually(lambda: datetime.now(UTC) > expired, SOON_S)
        pair.network.heal()
        pair.wait_until_readable()
        pair.wait_for_state("up")


def test_an_invitation_stays_usable_until_the_last_server_is_upgraded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    try:
        released = prepared_version(commit_of("0.6.0"))
    except NoHistory as error:
        pytest.skip(str(error))
    with pair_in(tmp_path) as pair:
        reader = pair.reader
        with monkeypatch.context() as patch:
            patch.setattr(reader.site, "program", released)
            old = reader.site.machine("old").start(f"-init-from={reader.secrets}/cluster.json").serves()
        body = {"Invitation": pair.invite()}
        refusal = reader.first.api.put("/v1/links/outbound", body, within_s=SOON_S).text
        assert "not all servers have confirmed support for links" in refusal
        assert (reader.links("outbound"), pair.provider.links("inbound")["east"]["State"]) == ({}, "invited")
        reader.servers.append(old.stop(signal.SIGTERM).start().serves())
        eventually(lambda: reader.put("/v1/links/outbound", body), SOON_S)
        pair.wait_until_readable()
