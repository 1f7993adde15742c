"""``-init-from BACKUP``: begins a cluster with the secrets and the catalog of a backup."""

from __future__ import annotations

from functools import partial

from rostra.agent.config import Loaded
from rostra.common.backup.archive import ArchiveReader
from rostra.common.model.admission import Heritage
from rostra.errors import RostraError


def secrets_in_backup(loaded: Loaded) -> tuple[Heritage, str]:
    """The keys in a backup, and its datacenter. The whole file is verified."""
    settings, reader = loaded.settings, ArchiveReader()
    try:
        with open(settings.admission.init_from, "rb") as file:
            for data in iter(partial(file.read, 1 << 16), b""):
                for _ in reader.feed(data):
                    pass
        meta, _ = reader.finish()
    except RostraError as error:
        raise RostraError(f"-init-from {settings.admission.init_from}: {error}") from None
    if not isinstance(meta.heritage, Heritage):
        raise RostraError(f"-init-from {settings.admission.init_from}: the backup has no authority: its cluster did not begin with -init")
    for path, saved in (("datacenter", meta.datacenter), ("domain", meta.heritage.domain)):
        if loaded.origins[path] not in ("default", "admission") and loaded.values[path] != saved:
            raise RostraError(f"-init-from {settings.admission.init_from}: the backup has the {path} {saved}: leave {path} out")
    return meta.heritage, meta.datacenter
