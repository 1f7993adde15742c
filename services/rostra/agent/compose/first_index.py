"""The index at which this server would begin a log, with either engine."""

from __future__ import annotations

import time

from rostra.agent.config.settings import Settings
from rostra.common.model.first_index import first_index


def first_index_of(settings: Settings, backup_index: int = 0) -> int:
    """``backup_index`` is for the first start from a backup, whose settings do not have it yet. With ``-dev``, the clock is not used."""
    configured = settings.etcd.first_index if settings.etcd.is_on else settings.server.raft_first_index
    if settings.dev:
        return configured or 1
    return first_index(time.time(), configured=configured, backup_index=backup_index or settings.admission.backup_index)
