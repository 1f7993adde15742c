"""``auto_reload_config``: reloads when a configuration file or a certificate has changed."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Awaitable, Callable, Iterable, Mapping
from pathlib import Path
from typing import Final

from rostra.common.part import Part
from rostra.config.settings import Settings

LOOK_S: Final = 1.0

Stamps = Mapping[Path, tuple[int, ...]]


def certificate_files(settings: Settings) -> list[Path]:
    """Returns the certificates, keys and authorities of all sections, and the files for etcd."""
    tls, etcd = settings.tls, settings.etcd
    files = [Path(name) for name in (etcd.ca_file, etcd.cert_file, etcd.key_file, etcd.password_file) if name]
    for section in (tls.https, tls.grpc, tls.internal_rpc):
        files += [Path(name) for name in (section.ca_file, section.cert_file, section.key_file) if name]
        with contextlib.suppress(OSError):
            files += Path(section.ca_path).iterdir() if section.ca_path else ()
    return files


def stamps_of(files: Iterable[Path]) -> Stamps:
    """Returns values that change with the content of each file that exists. Follows links, which Kubernetes replaces in its volumes."""
    found = {}
    for file in files:
        with contextlib.suppress(OSError):
            status = os.stat(file)
            found[file] = (status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns)
    return found


class FileWatch(Part):
    """Looks at the files each second, which works on every file system. It reloads when two looks in a row show the same change, so that
    a half-written file, or a certificate without its new key, is rarely read. After a reload that failed, it waits for the next change."""

    name = "file watch"

    def __init__(self, look: Callable[[], Awaitable[Stamps]], reload: Callable[[], Awaitable[None]], loaded: Stamps | None = None) -> None:
        """``reload`` reports its own errors. ``loaded`` describes the files when they were read; by default, that is at ``start``."""
        self._look = look
        self._reload = reload
        self._loaded = loaded

    async def start(self) -> None:
        if self._loaded is None:
            self._loaded = await self._look()

    async def run(self) -> None:
        last = self._loaded
        while True:
            await asyncio.sleep(LOOK_S)
            before = last
            try:
                last = await self._look()
            except OSError:  # a directory is inaccessible, which the reload reports
                last = {}
            if last == before != self._loaded:
                self._loaded = last
                await self._reload()
