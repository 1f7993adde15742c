"""Records that a member has reported at the admission port."""

from __future__ import annotations

import time

from msgspec.structs import replace

from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import FreshReads
from rostra.common.model.access import Membership, NoteMember, digest
from rostra.common.model.consistency import Consistency
from rostra.errors import PermissionDenied


async def take_report(parts: CatalogParts, node: str, secret: str, report: Membership) -> Membership:
    """Returns the new membership. ``report`` has what the node says of itself. Raises ``PermissionDenied`` unless the secret is that of
    the admitted node with this name."""
    await FreshReads(parts).wait(Consistency.DEFAULT)
    access = parts.driver.state.store.access
    token = access.member(node)
    if token is None or digest(token.secret_id) != digest(secret):
        raise PermissionDenied(f"{node} is no member of the cluster: it was removed, or its credential has ended")
    old = token.membership or Membership()
    new = replace(report, is_server=old.is_server, invitation_id=old.invitation_id, renewed_ns=time.time_ns())
    if access.heritage is not None:
        await parts.writes.write(NoteMember(token.accessor_id, token.create_index, new))
    return new
