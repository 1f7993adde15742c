"""Stores which service tags this node has sent to the catalog, so that a restart loses neither new tags nor another client's override (see
``overrides``).

The file is written without fsync. If a power cut corrupts it, the tags of the registrations win.
"""

import logging
from functools import partial
from pathlib import Path

import msgspec

from rostra.common.files.write_behind import Schedule, write_now
from rostra.local.tags.overrides import Deliveries

log = logging.getLogger("rostra.local")


class TagFile:
    """The file ``tags.json`` in ``directory``. If ``directory`` is None, nothing is stored."""

    def __init__(self, directory: Path | None, schedule: Schedule = write_now) -> None:
        self._schedule = schedule
        self._path = directory / "tags.json" if directory is not None else None
        self._has_failed = False

    def load(self) -> Deliveries | None:
        """Returns None if there is no file."""
        try:
            return msgspec.json.decode(self._path.read_bytes(), type=Deliveries) if self._path is not None else None
        except FileNotFoundError:
            return None
        except (OSError, ValueError) as error:
            advice = "the tags from the registrations now apply: set any overridden tags in the catalog again"
            log.warning("failed to restore overridden tags", extra={"file": self._path, "reason": error, "advice": advice})
            return Deliveries()

    def save(self, deliveries: Deliveries) -> None:
        """Replaces the content. Logs the first of several consecutive failures."""
        if self._path is not None:
            self._schedule(self, partial(self._write, self._path, msgspec.json.encode(deliveries)))

    def _write(self, path: Path, data: bytes) -> None:
        scratch = path.with_suffix(".new")
        try:
            scratch.touch(mode=0o600)
            scratch.write_bytes(data)
            scratch.replace(path)
            self._has_failed = False
        except OSError as error:
            if not self._has_failed:
                log.warning("failed to store overridden tags; a restart may lose them", extra={"reason": error})
            self._has_failed = True
