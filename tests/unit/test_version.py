"""Which peers are too old."""

import pytest

from rostra.version import VERSION, is_too_old


@pytest.mark.parametrize("version", ["0.1.0", "0.2.0", "0.9.10", "0.11.0", "0.11.99", "0.11.0:abcdef"])
def test_a_release_before_0_12_is_too_old(version):
    assert is_too_old(version)


@pytest.mark.parametrize("version", ["0.12", "0.12.0", "0.12.0:abcdef", "0.100.0", "1.0.0", VERSION, "", "unknown"])
def test_a_later_or_unknown_version_is_not(version):
    assert not is_too_old(version)
