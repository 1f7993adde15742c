"""Decides whether a backup is sealed, and whether it has the secrets of the cluster."""

from __future__ import annotations

from typing import NamedTuple

from msgspec.structs import replace

from rostra.catalog.serving.parts import CatalogParts
from rostra.common.backup.schedule import NOT_SEALED
from rostra.common.model.admission import Heritage


class Sealing(NamedTuple):
    """An empty ``recipient`` stands for a plain file. ``heritage`` is what the file may contain."""

    recipient: str
    heritage: Heritage | None


def sealing(parts: CatalogParts, *, may_seal: bool) -> Sealing:
    """The setting of this server comes before that of the cluster. The backup names the recipient that was in use, so that a cluster which
    begins from it does not return to a former key."""
    heritage = parts.heritage()
    recipient = "" if parts.seal_to == NOT_SEALED else parts.seal_to or (heritage.seal_to if heritage else "")
    if recipient and not may_seal:
        return Sealing("", None)
    return Sealing(recipient, heritage and replace(heritage, seal_to=recipient))
