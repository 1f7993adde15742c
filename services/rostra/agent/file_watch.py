"""Implements ``auto_reload_config``: polls the configuration files and certificates, and reloads when one has changed."""

import asyncio
import contextlib
import os
from collections.abc import Awaitable, Callable, Iterable, Mapping
from pathlib import Path
from typing import Final

from rostra.common.part import Part
from rostra.config.settings import Settings

POLL_INTERVAL_S: Final = 1.0

type Stamps = Mapping[Path, tuple[int, ...]]
"""The inode, size, mtime and ctime of each file."""


def certificate_files(settings: Settings) -> list[Path]:
    """Returns the certificates, keys and CA files of all TLS sections, and the files for etcd."""
    tls, etcd = settings.tls, settings.etcd
    files = [Path(name) for name in (etcd.ca_file, etcd.cert_file, etcd.key_file, etcd.password_file) if name]
    for section in (tls.https, tls.grpc, tls.internal_rpc):
        files += [Path(name) for name in (section.ca_file, section.cert_file, section.key_file) if name]
        with contextlib.suppress(OSError):
            files += Path(section.ca_path).iterdir() if section.ca_path else ()
    return files


def stamps_of(files: Iterable[Path]) -> Stamps:
    """Returns the ``stat`` values that reveal a change, for each file that exists. Follows symlinks, which Kubernetes replaces in its
    volumes."""
    found = {}
    for file in files:
        with contextlib.suppress(OSError):
            status = os.stat(file)
            found[file] = (status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns)
    return found


class FileWatch(Part):
    """Polls the files every second, which works on every file system.

    Reloads once two consecutive polls show the same change, so that a half-written file, or a certificate without its new key, is rarely
    read. A failed reload is not retried until the next change.
    """

    name = "file watch"

    def __init__(
        self, read_stamps: Callable[[], Awaitable[Stamps]], reload: Callable[[], Awaitable[None]], loaded: Stamps | None = None
    ) -> None:
        """``reload`` must report its own errors. ``loaded`` holds the stamps from when the files were read; by default, ``start`` takes
        them."""
        self._read_stamps = read_stamps
        self._reload = reload
        self._loaded = loaded

    async def start(self) -> None:
        if self._loaded is None:
            self._loaded = await self._read_stamps()

    async def run(self) -> None:
        last = self._loaded
        while True:
            await asyncio.sleep(POLL_INTERVAL_S)
            before = last
            try:
                last = await self._read_stamps()
            except OSError:  # a directory is inaccessible, which the reload reports
                last = {}
            if last == before != self._loaded:
                self._loaded = last
                await self._reload()
