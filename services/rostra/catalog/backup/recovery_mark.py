"""Computes the recovery mark: a digest of the credentials that a recovery from total loss must bring back.

When the mark changes, the last scheduled backup is outdated (docs/design/catalog.md#the-schedule).
"""

import hashlib

import msgspec

from rostra.catalog.serving.parts import CatalogParts


def recovery_mark(parts: CatalogParts) -> str:
    """Returns a digest of the cluster secrets, members, invitations, links and management tokens.

    It is the same on all servers at a given log index, and reveals no secret. It is empty unless this is a secure cluster, in which nodes
    must be admitted.
    """
    if (cluster_secrets := parts.cluster_secrets()) is None:
        return ""
    access = parts.driver.state.store.access
    credentials = access.tokens.credentials_digest
    for link in access.links:
        credentials ^= int.from_bytes(hashlib.sha256(link.id.encode()).digest())
    return hashlib.sha256(msgspec.json.encode((cluster_secrets, hex(credentials)))).hexdigest()[:12]
