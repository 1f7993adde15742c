"""The recovery mark: a digest of what a recovery after a total loss must bring back (docs/design/backup.md#the-schedule)."""

from __future__ import annotations

import hashlib

import msgspec

from rostra.catalog.serving.parts import CatalogParts


def recovery_mark(parts: CatalogParts) -> str:
    """The mark of the secrets, members, invitations, links and management tokens. It is the same on all servers at one log index, and
    reveals no secret. Empty unless the cluster admits its nodes."""
    if (cluster_secrets := parts.cluster_secrets()) is None:
        return ""
    access = parts.driver.state.store.access
    credentials = access.tokens.credentials_digest
    for link in access.links:
        credentials ^= int.from_bytes(hashlib.sha256(link.id.encode()).digest())
    return hashlib.sha256(msgspec.json.encode((cluster_secrets, hex(credentials)))).hexdigest()[:12]
