"""Decides whether a backup is sealed, and whether it has the secrets of the cluster."""

from __future__ import annotations

from typing import NamedTuple

from msgspec.structs import replace

from rostra.catalog.serving.parts import CatalogParts
from rostra.common.backup.schedule import NOT_SEALED
from rostra.common.model.admission import ClusterSecrets


class Sealing(NamedTuple):
    """An empty ``recipient`` stands for a plain file. ``cluster_secrets`` is what the file may contain."""

    recipient: str
    cluster_secrets: ClusterSecrets | None


def sealing(parts: CatalogParts, *, may_seal: bool) -> Sealing:
    """The setting of this server comes before that of the cluster. The backup names the recipient that was in use, so that a cluster which
    begins from it does not return to a former key."""
    cluster_secrets = parts.cluster_secrets()
    recipient = "" if parts.seal_to == NOT_SEALED else parts.seal_to or (cluster_secrets.seal_to if cluster_secrets else "")
    if recipient and not may_seal:
        return Sealing("", None)
    return Sealing(recipient, cluster_secrets and replace(cluster_secrets, seal_to=recipient))
