"""The authority of a cluster that began with a wrong clock."""

from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509

from rostra.agent.admission import keys


@pytest.mark.parametrize("ahead", [timedelta(hours=2), timedelta(days=3650)])
def test_an_authority_that_was_made_under_a_clock_that_is_ahead_is_valid_after_the_correction(
    ahead: timedelta, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = datetime.now(UTC)
    monkeypatch.setattr(keys, "utc_now", lambda: now + ahead)
    made = x509.load_pem_x509_certificate(keys.new_authority().certificate)
    assert made.not_valid_before_utc < now < made.not_valid_after_utc
