"""Decides whether a backup is encrypted ("sealed"), to which public key, and whether it includes the cluster secrets."""

from typing import NamedTuple

from msgspec.structs import replace

from rostra.catalog.serving.parts import CatalogParts
from rostra.common.backup.schedule import NOT_SEALED
from rostra.common.model.admission import ClusterSecrets


class Sealing(NamedTuple):
    """``recipient`` is the public key to encrypt to, or empty for an unencrypted file. ``cluster_secrets`` are the secrets that the file
    may contain."""

    recipient: str
    cluster_secrets: ClusterSecrets | None


def choose_sealing(parts: CatalogParts, *, may_seal: bool) -> Sealing:
    """Returns how to save a backup. This server's ``seal_to`` setting overrides the cluster's.

    The secrets in the backup name the recipient that was actually used, so that a cluster bootstrapped from it does not revert to an
    earlier key. If encryption is configured but ``may_seal`` is False, the file is unencrypted and omits the secrets.
    """
    cluster_secrets = parts.cluster_secrets()
    recipient = "" if parts.seal_to == NOT_SEALED else parts.seal_to or (cluster_secrets.seal_to if cluster_secrets else "")
    if recipient and not may_seal:
        return Sealing("", None)
    return Sealing(recipient, cluster_secrets and replace(cluster_secrets, seal_to=recipient))
