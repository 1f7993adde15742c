"""The reader with an expired certificate, and with a server of the last release."""

import signal
from datetime import UTC, datetime, timedelta
from pathlib import Path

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
