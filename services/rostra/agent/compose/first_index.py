"""Chooses the index at which this server would start a new log, with Raft or etcd.

Clients compare indexes in blocking queries, so these must not go backwards after a recovery. A log that starts from a backup therefore
starts above every index that the lost cluster can have reached, and a restore *jumps* there. Otherwise a log starts at the configured
index, or at 1.
"""

import time

from rostra.common.model.first_index import NO_BACKUP, BackupPoint, first_index
from rostra.config.settings import Settings


def first_index_of(settings: Settings, backup: BackupPoint = NO_BACKUP) -> int:
    """Returns the first index of a new log. ``backup`` is passed at the first start from a backup, when the settings lack it."""
    if settings.dev:
        return settings.first_index or 1
    return first_index(time.time(), configured=settings.first_index, backup=backup if backup.last_index else settings.admission.backup)


def restores_jump(settings: Settings) -> bool:
    """Whether a restore, or any other recovery, raises the indexes above those that were lost."""
    return not settings.dev and settings.first_index != 1
