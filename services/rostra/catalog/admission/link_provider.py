"""Invites, admits, lists and revokes *links*: other clusters that may read this one (docs/design/admission.md#the-providers-record).

This cluster is the *provider*, and the other one the *reader*. A link is admitted like a node, and its *record* is a token with the
invitation's policies. The type ``Link`` is unrelated: it refers to a policy. An invitation's *terms* are what it grants: the link's name,
its policies and the number of uses. An admitted reader sends periodic *reports*, which update its record.
"""

import logging
import re
import time
import uuid
from collections.abc import Callable, Sequence, Set
from typing import Final

from rostra.catalog.admission.admissions import Admissions
from rostra.catalog.admission.edges import ReplicaFailures, edge_state
from rostra.catalog.admission.link_policies import LINK_SCOPE, is_pending, link_tokens, visibility_warnings
from rostra.catalog.admission.node_policies import checked_links
from rostra.catalog.audit.lines import Change
from rostra.catalog.cluster.admitted import BY_INVITATION
from rostra.catalog.core.results import CommandOutcome
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import FreshReads
from rostra.catalog.store.access_tables import AccessTables, link_name
from rostra.common.model.access import (
    AccessKind,
    AdmitNode,
    Invitation,
    Link,
    Membership,
    NodeIdentity,
    Policy,
    RemoveAccess,
    Token,
    digest,
)
from rostra.common.model.admission import LINK_DATACENTER, LINK_PREFIX, node_accessor
from rostra.common.model.authors import Author
from rostra.common.model.consistency import Consistency
from rostra.common.role_clients.links import INBOUND, LinkOffer, LinkSummary
from rostra.common.rpc.caller import acting_for
from rostra.errors import BadRequest, Conflict, NotFound, PermissionDenied, RostraError, Unavailable

log = logging.getLogger("rostra.catalog")

_NAME: Final = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")


class LinkProvider:
    """Manages the inbound links.

    Except for ``admit`` and ``check``, the caller must check permissions, wait for a fresh state, and write the audit record.
    """

    def __init__(self, parts: CatalogParts, admissions: Admissions, max_links: int, clock_ns: Callable[[], int] = time.time_ns) -> None:
        self._parts = parts
        self._admissions = admissions
        self._max_links = max_links
        self._clock_ns = clock_ns

    async def invite(self, name: str, policies: Sequence[str], ttl_ns: int, author: Author) -> LinkOffer:
        """Creates a single-use invitation, and deletes earlier ones with this name. A ``ttl_ns`` of 0 means one hour."""
        if not _NAME.fullmatch(name):
            raise BadRequest(
                "Name: must be 1 to 63 lowercase letters, digits and hyphens, and must not start or end with a hyphen", field="Name"
            )
        if not policies:
            raise BadRequest("Policies: a link needs at least one policy, which determines what the other cluster sees", field="Policies")
        offered = await checked_links(self._access, [Link(name=each) for each in policies], LINK_SCOPE)
        warnings = await visibility_warnings(self._policies(offered), self._parts.identity.datacenter)
        self._require_room_for(name, {each.name for each in await self.list()})
        command = self._admissions.new_invitation(Invitation(max_uses=1, policies=offered, link=name), ttl_ns)
        assert isinstance(command.record, Token)
        offer = LinkOffer(self._admissions.text_of(command.record), command.record.expiration_time_ns, warnings)
        index = await self._parts.writes.write(command, author=author)
        for token in await link_tokens(self._access):
            if token.invited_link == name and token.create_index < index:  # of two concurrent invitations, the later one stays
                await self._delete(token, author)
        return offer

    async def admit(self, secret: str, expires_s: int, key: bytes, host: str) -> str:
        """Uses the invitation, and returns the link's member name. ``key`` is the digest of the reader's public key. A request with the
        same key may be repeated, because its response can be lost."""
        await FreshReads(self._parts).wait(Consistency.DEFAULT)
        with acting_for(secret), self._parts.audit.record(self._change(secret)) as recording:
            while True:
                invitation_id, terms = self._invitation(secret, expires_s)
                member = LINK_PREFIX + terms.link
                membership = Membership(
                    invitation_id=invitation_id, key=key, address=host, renewed_ns=self._clock_ns(), is_edge=True, is_link=True
                )
                if index := self._admitted_at(member, membership):
                    recording.outcome = CommandOutcome(index)
                    return member
                await self._try_to_store(member, membership, terms)

    async def check(self, secret: str, expires_s: int) -> None:
        """Raises what ``admit`` would raise for a new key, without using the invitation. Only a refusal is audited."""
        await FreshReads(self._parts).wait(Consistency.DEFAULT)
        try:
            await self._granted_policies(self._invitation(secret, expires_s)[1])
        except RostraError:
            with acting_for(secret), self._parts.audit.record(self._change(secret)):
                raise

    async def revoke(self, name: str, author: Author) -> None:
        """Deletes a link's invitations and then its record, so that no invitation can restore it. Raises ``NotFound`` if there is
        neither."""
        invitations = [token for token in await link_tokens(self._access) if name and token.invited_link == name]
        for token in invitations:
            await self._delete(token, author)
        record = self._access.member(LINK_PREFIX + name)
        if record is not None and link_name(record) == name:
            await self._delete(record, author)
        elif not invitations:
            raise NotFound("unknown inbound link or invitation; rostra link list shows the names")
        log.info("revoked a link", extra={"link": name})

    async def list(self) -> Sequence[LinkSummary]:
        """Returns the links by name. An unused invitation has its own entry, before the link that it would replace."""
        active = [token for token in await link_tokens(self._access) if token.is_link or is_pending(token, self._clock_ns())]
        return [self._summary(token) for token in sorted(active, key=lambda token: (link_name(token), token.is_link))]

    @property
    def _access(self) -> AccessTables:
        return self._parts.driver.state.store.access

    def _change(self, secret: str) -> Change:
        token = self._access.tokens.find(digest(secret))
        return Change("admit", "link", token.invited_link if token else "")

    def _invitation(self, secret: str, expires_s: int) -> tuple[str, Invitation]:
        self._admissions.servers()  # a response without their addresses would waste the invitation
        invitation_id, terms = self._admissions.valid_invitation(secret, expires_s)
        if not terms.link:
            raise PermissionDenied("this invitation is for a node, not a link: create one with rostra link invite")
        return invitation_id, terms

    async def _granted_policies(self, terms: Invitation) -> tuple[Link, ...]:
        """Returns the policies for a new record. Raises unless the invitation can be used now."""
        if terms.uses:
            raise PermissionDenied("the invitation was already used: create a new one with rostra link invite")
        policies = await checked_links(self._access, [Link(each.id) for each in self._policies(terms.policies)], LINK_SCOPE)
        self._require_room_for(terms.link, {link_name(token) for token in await link_tokens(self._access) if token.is_link})
        return policies

    def _admitted_at(self, member: str, wanted: Membership) -> int:
        """Returns the log index at which this invitation admitted this key, or 0."""
        record = self._access.member(member)
        if record is None or (known := record.membership) is None:
            return 0
        return record.create_index if (known.invitation_id, known.key) == (wanted.invitation_id, wanted.key) else 0

    async def _try_to_store(self, member: str, known: Membership, terms: Invitation) -> None:
        """Stores the record, unless a report or another request has changed the previous one meanwhile."""
        old = self._access.member(member)
        policies = await self._granted_policies(terms)
        record = Token(
            accessor_id=node_accessor(member),
            secret_id=str(uuid.uuid4()),  # never sent: with it, the reader could make calls that are not marked as a link's
            description=f"link {terms.link}, {BY_INVITATION}{known.invitation_id}",
            policies=policies,
            node_identities=(NodeIdentity(member, LINK_DATACENTER),),
            is_local=True,
            membership=known,
        )
        try:
            await self._admissions.use_invitation(AdmitNode(record, known.invitation_id, old.modify_index if old else 0))
        except Conflict:
            if self._access.member(member) == old:
                raise

    def _require_room_for(self, name: str, taken: Set[str]) -> None:
        """Raises unless this cluster can have a link with this name, in addition to the ``taken`` ones. Links need enforced ACLs, so an
        open cluster, in which a token without permissions may read everything, can have none."""
        if self._parts.access.is_open:
            raise Conflict("the provider cannot enforce a link's policies: set acl.default_policy to deny, and disable report mode")
        if self._access.cluster_secrets is None:
            raise Unavailable("cannot create links until the leader has stored the cluster secrets: check that all servers are running")
        member = LINK_PREFIX + name
        old = self._access.member(member)
        if not (old.is_link if old is not None else member not in self._parts.driver.state.store.nodes):
            raise Conflict(f"Name: the provider has a node named {member}; invite the link under another name")
        if name not in taken and len(taken) >= self._max_links:
            raise Conflict(f"the provider has reached limits.max_incoming_links ({self._max_links}): revoke a link, or raise the limit")

    def _policies(self, links: Sequence[Link]) -> Sequence[Policy]:
        return [policy for link in links if (policy := self._access.policies.get(link.id)) is not None]

    def _summary(self, token: Token) -> LinkSummary:
        name, known = link_name(token), token.membership
        policies = tuple(policy.name for policy in self._policies(token.offered_policies or token.policies))
        if known is None:
            return LinkSummary(name, INBOUND, "invited", policies=policies)
        return LinkSummary(name, INBOUND, edge_state(name, known, ReplicaFailures(), self._clock_ns()), known.renewed_ns, policies)

    async def _delete(self, token: Token, author: Author) -> None:
        await self._parts.writes.write(RemoveAccess(AccessKind.TOKEN, token.accessor_id), author=author)
