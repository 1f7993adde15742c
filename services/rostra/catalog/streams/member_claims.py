"""Implements ``CheckMembers``, with which a TLS listener verifies that its clients are admitted nodes.

A *claim* is what a client's certificate states: that a public key belongs to a node, a server or a linked cluster. It is checked against
the member records in the catalog's token table.
"""

from collections.abc import Sequence
from functools import cache

from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import FreshReads
from rostra.catalog.store.access_tables import AccessTables
from rostra.common.model.admission import MAX_CLAIMS
from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import ACCESS_TOPIC
from rostra.errors import BadRequest, Timeout, Unavailable
from rostra.v1.catalog_stream_pb2 import CheckMembersResponse, MemberClaim


async def check_members(parts: CatalogParts, claims: Sequence[MemberClaim], timeout_s: float) -> CheckMembersResponse:
    """Returns which claims are refused, and whether that result is certain.

    Accepting a claim needs no leader. Before it refuses one, the catalog tries for ``timeout_s`` to catch up with the leader, because the
    node may have just been admitted.
    """
    if len(claims) > MAX_CLAIMS:
        raise BadRequest(f"claims: exceeds the limit of {MAX_CLAIMS}", field="claims")
    is_certain = False
    if refused := unsupported_claims(parts.driver.state.store.access, claims):
        try:
            await FreshReads(parts).wait(Consistency.DEFAULT, timeout_s)
            is_certain = True
        except Unavailable, Timeout:
            pass
        refused = unsupported_claims(parts.driver.state.store.access, claims)
    return CheckMembersResponse(index=parts.driver.state.topics.of(ACCESS_TOPIC), refused=refused, is_certain=is_certain)


def unsupported_claims(access: AccessTables, claims: Sequence[MemberClaim]) -> list[int]:
    """Returns the positions of the claims that no member record supports."""

    @cache
    def member_keys(as_server: bool) -> set[bytes]:
        memberships = (token.membership for token in access.tokens.values() if not token.is_link)
        return {each.key for each in memberships if each is not None and each.key and (each.is_server or not as_server)}

    @cache
    def any_member_lacks_key() -> bool:
        """Whether some client's record, as version 0.3 stored it, still has no key."""
        records = map(access.member, access.tokens.members)
        return any(
            each is not None and (each.membership is None or not (each.membership.key or each.membership.is_server)) for each in records
        )

    def is_supported(claim: MemberClaim) -> bool:
        if claim.as_link:
            link = access.member(claim.node)
            return link is not None and link.is_link and link.membership is not None and link.membership.key == claim.key
        if not claim.node:
            return claim.key in member_keys(claim.as_server) or (claim.is_unnamed and any_member_lacks_key())
        token = access.member(claim.node)
        return token is not None and not token.is_link and (token.membership is None or token.membership.key in (b"", claim.key))

    return [position for position, claim in enumerate(claims) if not is_supported(claim)]
