"""Durability on macOS. ``tests/process/macos`` tests the other differences."""

import errno
from unittest.mock import Mock, call

import pytest

from rostra.common import system

F_FULLFSYNC = 51


@pytest.fixture
def kernel(monkeypatch: pytest.MonkeyPatch) -> Mock:
    kernel = Mock()
    monkeypatch.setattr(system, "IS_MACOS", True)
    monkeypatch.setattr("fcntl.fcntl", kernel.fcntl)
    monkeypatch.setattr("os.fsync", kernel.fsync)
    return kernel


def test_a_sync_flushes_the_cache_of_the_drive(kernel: Mock) -> None:
    system.sync_data(7)
    assert kernel.mock_calls == [call.fcntl(7, F_FULLFSYNC)]


def test_a_file_system_without_a_full_sync_gets_fsync(kernel: Mock) -> None:
    kernel.fcntl.side_effect = OSError(errno.ENOTSUP, "not supported")
    system.sync_file(7)
    kernel.fsync.assert_called_once_with(7)


def test_a_disk_error_is_not_hidden_by_a_second_sync(kernel: Mock) -> None:
    kernel.fcntl.side_effect = OSError(errno.EIO, "disk error")
    with pytest.raises(OSError, match="disk error"):
        system.sync_file(7)
