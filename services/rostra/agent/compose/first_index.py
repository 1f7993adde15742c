"""The index at which this server would begin a log, with either engine."""

from __future__ import annotations

import time

from rostra.common.model.first_index import NO_BACKUP, Saved, first_index, index_of_clock
from rostra.config.settings import Settings


def first_index_of(settings: Settings, backup: Saved = NO_BACKUP) -> int:
    """``backup`` is for the first start from a backup, whose settings do not have it yet."""
    if settings.dev:
        return settings.first_index or 1
    return first_index(time.time(), configured=settings.first_index, backup=backup if backup.last_index else settings.admission.backup)


def restores_jump(settings: Settings) -> bool:
    """Whether a restore raises the indexes above those of the backup's cluster."""
    return not settings.dev and settings.first_index != 1


def first_index_without_jumps(settings: Settings) -> int:
    """The lowest first index of a cluster with a server of version 0.6, in which a restore cannot jump."""
    return index_of_clock(time.time()) if restores_jump(settings) else 1
