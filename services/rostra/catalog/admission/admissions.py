"""Creates invitations, and decides which nodes may join a secure cluster (docs/design/admission.md).

An invitation is a token without permissions, so it is stored, found, listed, removed and expired like any token. Its *text* is the string
that the operator passes to ``-invite``, and its *terms* say what it admits. Admitting a node stores a token for it, the node's *record*.
The record's ``Membership`` has the node's kind, key and address. Afterwards the node sends periodic *reports* to a server's admission port.

An *edge* or *replica* is a DNS or gateway process that runs without a node. A *link* is another cluster that may read this one; the type
``Link`` is unrelated, and refers to a policy. The *cluster secrets* are the CA and the gossip keys. The *log's time* is the timestamp of
log entries, which can differ from the wall clock.

A single log entry counts the use of an invitation and stores the node's token, so use limits hold across all servers.
"""

import asyncio
import logging
import time
import uuid
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.catalog.admission.edges import check_terms, require_data, require_kind, require_name_for_replica
from rostra.catalog.admission.invitations import description, invitation_of_files, replacement
from rostra.catalog.admission.leases import may_store_record
from rostra.catalog.audit.lines import Change
from rostra.catalog.cluster.admitted import BY_AUTHORITY, BY_INVITATION, is_admitted_server, membership_of
from rostra.catalog.cluster.member_tracker import MemberTracker
from rostra.catalog.core.results import CommandOutcome
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import FreshReads
from rostra.catalog.store.store import Store, fold
from rostra.common.access.identities import DNS
from rostra.common.access.levels import Level, Resource
from rostra.common.admission.cluster_file import ClusterFile, FirstTokens
from rostra.common.admission.invitation import Invite, LinkInvite
from rostra.common.model.access import (
    RESERVED,
    AdmitNode,
    Invitation,
    Link,
    Membership,
    NodeIdentity,
    NoteMember,
    SetAccess,
    TemplatedPolicy,
    Token,
    digest,
)
from rostra.common.model.access_rules import is_identity, is_uuid
from rostra.common.model.addresses import same_host
from rostra.common.model.admission import ClusterSecrets, fingerprint_of, issuer_of, node_accessor
from rostra.common.model.catalog import SERF_HEALTH, HealthStatus
from rostra.common.model.consistency import Consistency
from rostra.common.model.members import Member, MemberStatus
from rostra.common.model.servers import is_server
from rostra.common.model.topics import ACCESS_TOPIC
from rostra.common.role_clients.consensus import ConsensusClient
from rostra.common.rpc.caller import acting_for
from rostra.common.telemetry.clock_check import BOUND_S
from rostra.errors import BadRequest, Conflict, NotReady, PermissionDenied, RostraError, Unavailable
from rostra.v1 import common_pb2

log = logging.getLogger("rostra.catalog")

SECOND_NS: Final = 10**9
DEFAULT_TTL_NS: Final = 3600 * SECOND_NS
MAX_TTL_NS: Final = 365 * 86400 * SECOND_NS
MAX_ADDRESSES: Final = 5
ARRIVAL_GRACE_NS: Final = 15 * SECOND_NS
"""A node counts as alive for this long after its admission, because gossip does not know it yet."""
RETRY_DELAY_S: Final = 0.25


class AdmissionSettings(Struct, frozen=True, kw_only=True):
    """The settings of an admitted server.

    ``fingerprint`` is that of the CA. ``own_secret`` is the secret of this node's token, and ``own_key`` the digest of its public key.
    """

    fingerprint: bytes
    domain: str
    own_secret: str
    cluster_secrets: Callable[[], ClusterSecrets]
    own_key: bytes = b""
    credential_lifetime_ns: int = 30 * 86400 * SECOND_NS
    named_ports: tuple[str, ...] = ()
    """The admission ports that this server knows by host name. With them, an invitation outlives the addresses of the servers."""
    max_links: int = 64


async def check_renewal(parts: CatalogParts, node: str, secret: str) -> None:
    """Raises ``PermissionDenied`` unless the token may get a client's certificate for the node."""
    with acting_for(secret):
        (await FreshReads(parts).caller(common_pb2.RequestHeader())).require(Resource.NODE, Level.WRITE, node)


class Admissions:
    """The admission logic of one server in a secure cluster."""

    def __init__(
        self,
        parts: CatalogParts,
        members: MemberTracker,
        consensus: ConsensusClient,
        settings: AdmissionSettings,
        clock_ns: Callable[[], int] = time.time_ns,
    ) -> None:
        self.may_await_restore: Callable[[], bool] = lambda: False
        """Returns whether this server's backup destination may hold the backups of a lost cluster, so that this one may be awaiting a
        restore. The backup schedule detects that seconds before gossip shows it."""
        self._parts = parts
        self._reads = FreshReads(parts)
        self._members = members
        self._consensus = consensus
        self._settings = settings
        self._clock_ns = clock_ns

    def new_invitation(self, terms: Invitation, ttl_ns: int | None, *, is_for_files: bool = False) -> SetAccess:
        """Returns the command that stores a new invitation. If ``ttl_ns`` is None, it never expires. ``is_for_files`` marks the invitation
        whose secret goes into the files that ``cluster_file`` exports."""
        if ttl_ns and not SECOND_NS <= ttl_ns <= MAX_TTL_NS:
            raise BadRequest("TTL: must be between 1 second and 365 days", field="TTL")
        check_terms(terms)
        self.servers()  # raises if no servers are known, because the text needs their addresses
        now_ns = self._clock_ns()
        token = Token(
            str(uuid.uuid4()),
            str(uuid.uuid4()),
            description(
                self._fingerprint, for_servers=terms.for_servers, is_for_files=is_for_files, for_edges=terms.for_edges, link=terms.link
            ),
            is_local=True,
            create_time_ns=now_ns,
            expiration_time_ns=0 if ttl_ns is None else now_ns + (ttl_ns or DEFAULT_TTL_NS),
            invitation=terms,
        )
        return SetAccess(token, create=True)

    async def cluster_file(self, management: str) -> ClusterFile:
        """Returns an up-to-date ``cluster.json`` with this management token. The log must have the secrets.

        The file lists no ancestors (clusters whose backups were restored here), because a cluster that bootstraps from it has restored
        nothing.
        """
        tokens = FirstTokens(management, await self._secret_for_files(for_servers=True), await self._secret_for_files(for_servers=False))
        addresses = tuple(issuer.address for server in self.servers() if (issuer := issuer_of(server)))
        secrets = self._store.access.cluster_secrets
        assert secrets is not None
        return ClusterFile(self._parts.identity.datacenter, addresses, replace(secrets, ancestors=()), tokens)

    async def _secret_for_files(self, *, for_servers: bool) -> str:
        """Returns the secret of the invitation for the exported files. Creates that invitation if it is missing, and updates its
        description, which names the CA, if the CA has changed."""
        command = self.new_invitation(Invitation(for_servers), None, is_for_files=True)
        new, old = command.record, invitation_of_files(self._store.access, for_servers=for_servers)
        assert isinstance(new, Token)
        if old is None:
            await self._parts.writes.write(command)
        elif old.description != new.description:
            await self._parts.writes.write(replacement(old, replace(old, description=new.description)))
        return (old or new).secret_id

    def text_of(self, token: Token) -> str:
        """Returns the invitation's text, which ``-invite`` or ``rostra link add`` takes."""
        assert token.invitation is not None
        issuers = (issuer.address for server in self.servers() if (issuer := issuer_of(server)))
        addresses = (*issuers, *self._settings.named_ports[:MAX_ADDRESSES])
        expires_s = token.expiration_time_ns // SECOND_NS
        datacenter, domain = self._parts.identity.datacenter, self._settings.domain
        if token.invited_link:
            return LinkInvite(addresses, self._fingerprint, token.secret_id, token.invited_link, expires_s, datacenter, domain).text
        return Invite(addresses, self._fingerprint, token.secret_id, token.invitation.for_servers, expires_s, datacenter, domain).text

    def servers(self) -> Sequence[Member]:
        """Returns up to ``MAX_ADDRESSES`` live servers with an admission port. Raises ``NotReady`` if gossip is unavailable."""
        own = self._parts.identity
        alive = (each for each in self._members.members.values() if each.status is MemberStatus.ALIVE)
        servers = [each for each in alive if is_server(each.tags, own.datacenter) and issuer_of(each)]
        servers = [each for each in servers if each.name == own.name or is_admitted_server(self._store, each.name)]
        if not servers or not self._members.is_current:
            raise NotReady("this server has not received the member list from gossip yet")
        return servers[:MAX_ADDRESSES]

    async def admit(
        self, secret: str, expires_s: int, node: str, node_secret: str, *, key: bytes = b"", host: str = "", is_edge: bool = False
    ) -> Invitation:
        """Admits a node: uses the invitation with this secret, and stores a token with ``node_secret``. Returns the invitation's terms.

        A repeated request does not count as another use. ``expires_s`` is the expiry according to the invitation's text, and only affects
        the wording of a refusal. ``key`` is the digest of the node's public key, whose private key the node must have proven, and
        ``host`` the source of the request. Raises ``Unavailable`` while the name is in use.
        """
        if not is_identity(node):
            raise BadRequest(
                "the node name must contain only letters, digits, '.', '-' and '_', and start and end with a letter or digit: "
                "choose another with -node",
                field="node",
            )
        if not is_uuid(node_secret) or node_secret.startswith(RESERVED):
            raise BadRequest("the node's token secret must be a random UUID", field="token")
        await self._reads.wait(Consistency.DEFAULT)
        self.servers()  # without gossip, it is unknown who is alive
        with acting_for(secret or node_secret), self._parts.audit.record(Change("admit", "node", node, node_accessor(node))) as recording:
            invitation_id, terms = self.valid_invitation(secret, expires_s)
            require_kind(terms, is_edge=is_edge)
            membership = Membership(terms.for_servers, invitation_id, key, host, fetches_keys=True, is_edge=is_edge)
            token = self._token(node, node_secret, BY_INVITATION + invitation_id, membership, () if is_edge else terms.policies)
            old = self._store.access.tokens.get(token.accessor_id)
            if old is not None and old.is_link:
                raise PermissionDenied(f"the name {node} is in use by a link: choose another with -node")
            known = Membership() if old is None else membership_of(self._store, old)
            has_key = known.key in (b"", key)  # a stored record may have no key
            is_own = old is not None and has_key and digest(old.secret_id) == digest(node_secret)
            if is_own and not known.key and known.is_server and not terms.for_servers:  # the token alone must not demote a server
                raise Unavailable(f"{node} is already admitted as a server: a different machine must use a different -node name")
            if old is not None and is_own and old.description == token.description and old.is_edge == is_edge:
                recording.outcome = CommandOutcome(old.modify_index)
                return terms
            if is_edge:
                require_name_for_replica(self._store, node)
                require_data(self.servers())
                if self.may_await_restore():
                    raise Unavailable("this server is checking its backups for a lost cluster")
            elif not is_own:
                self._require_free_name(node, old, terms, host)
            try:
                recording.outcome = CommandOutcome(
                    await self.use_invitation(AdmitNode(token, invitation_id, old.modify_index if old else 0))
                )
            except Conflict as error:
                if self._store.access.member(node) == old:
                    raise
                raise Unavailable(str(error)) from None
        return terms

    async def maintain_own_record(self) -> None:
        """Stores this server's own record whenever it is missing or incomplete, as long as the server is in Raft. Runs until cancelled.

        This does not undo a removal, because that takes the server out of Raft first.
        """
        while True:
            while self._own_token_command() is None:
                await self._parts.driver.publications.changed((ACCESS_TOPIC,))
            try:
                await self._reads.wait(Consistency.DEFAULT)
                if (command := self._own_token_command()) is not None and await self._may_store_record():
                    await self._parts.writes.write(command)
            except RostraError as error:
                log.debug("failed to store this node's token, will retry", extra={"reason": error})
            await asyncio.sleep(RETRY_DELAY_S)

    @property
    def _store(self) -> Store:
        return self._parts.driver.state.store

    @property
    def _fingerprint(self) -> bytes:
        """The fingerprint of the current CA."""
        secrets = self._store.access.cluster_secrets
        return fingerprint_of(secrets.authority) if secrets and secrets.former_authorities else self._settings.fingerprint

    async def use_invitation(self, command: AdmitNode) -> int:
        """Writes the command, and returns its log index.

        The state machine compares the invitation's expiry with the log's time. If that is so far ahead of the wall clock that a valid
        invitation is refused, this retries with the wall-clock date in the command. The first attempt has no date, so that the record's
        age does not depend on this server's clock.
        """
        try:
            return await self._parts.writes.write(command)
        except PermissionDenied:
            invitation, now_ns = self._store.access.tokens.get(command.invitation_id), self._clock_ns()
            time_ns = self._parts.driver.state.time_ns
            if (
                invitation is None
                or invitation.is_expired(now_ns)
                or not invitation.is_expired(time_ns)
                or time_ns - now_ns < BOUND_S * SECOND_NS
            ):
                raise
        return await self._parts.writes.write(replace(command, date_ns=now_ns))

    def _is_recent(self, created_ns: int) -> bool:
        """Whether a record was created just now. ``created_ns`` is in the log's time, or a wall-clock date if the command had one."""
        now_ns = self._clock_ns()
        return any(abs(each - created_ns) < ARRIVAL_GRACE_NS for each in (self._parts.driver.state.time_at(now_ns), now_ns))

    async def _may_store_record(self) -> bool:
        """Whether this server may store its own record: it must be in the consensus configuration, and must not displace a running server
        with the same name."""
        identity = self._parts.identity
        record = self._store.access.member(identity.name)
        is_taken = record is not None and record.secret_id != self._settings.own_secret
        if self._parts.leadership.current.is_leader and not is_taken:
            return True
        configuration, status = await self._consensus.get_configuration(), await self._consensus.get_status()
        return may_store_record(configuration, identity, status.store_id, is_taken=is_taken)

    def _own_token_command(self) -> AdmitNode | NoteMember | None:
        """Returns the command that stores or completes this server's own record, or None if the record is in order."""
        identity, settings, store = self._parts.identity, self._settings, self._store
        old = store.access.member(identity.name)
        if old is None or old.secret_id != settings.own_secret:
            own = Membership(is_server=True, key=settings.own_key, address=identity.address)
            return AdmitNode(self._token(identity.name, settings.own_secret, BY_AUTHORITY, own), "", old.modify_index if old else 0)
        if old.membership is not None and old.membership.is_server:
            return None
        known = membership_of(store, old)
        own = replace(known, is_server=True, key=known.key or settings.own_key, address=known.address or identity.address)
        return NoteMember(old.accessor_id, old.create_index, own)

    def _token(self, node: str, secret: str, origin: str, membership: Membership, policies: Sequence[Link] = ()) -> Token:
        """Builds a node's record.

        Without ``policies``, a server inherits those of the server that it replaces. A client inherits none, because its invitation would
        then grant more than it states.
        """
        access = self._store.access
        if not policies and membership.is_server and (old := access.member(node)) and is_admitted_server(self._store, node):
            policies = old.policies
        return Token(
            node_accessor(node),
            secret,
            f"node {node}, {origin}",
            policies=tuple(link for link in policies if link.id in access.policies),
            node_identities=(NodeIdentity(node, self._parts.identity.datacenter),),
            templated_policies=(TemplatedPolicy(DNS),),
            is_local=True,
            membership=replace(membership, renewed_ns=self._clock_ns()),
        )

    def valid_invitation(self, secret: str, expires_s: int) -> tuple[str, Invitation]:
        """Returns the ID and the terms of a valid invitation, or raises ``PermissionDenied``.

        The leader removes expired invitations, so only ``expires_s``, from the text, can show that an unknown one has expired.
        """
        token, now_ns = self._store.access.tokens.find(digest(secret)), self._clock_ns()
        if token is not None and token.invitation is not None and not token.is_expired(now_ns):
            return token.accessor_id, token.invitation
        if 0 < expires_s * SECOND_NS <= now_ns:
            raise PermissionDenied(f"the invitation expired on {datetime.fromtimestamp(expires_s, UTC):%Y-%m-%d %H:%M:%S} UTC")
        raise PermissionDenied("the invitation is invalid or was revoked: it does not exist in this cluster")

    def _require_free_name(self, name: str, old: Token | None, terms: Invitation, host: str) -> None:
        """Raises ``Unavailable`` if the name belongs to another node that is alive or may return.

        That gossip lists the name is not enough, because that member may be the joining node itself. A node without ``serfHealth`` counts
        as alive, unless it is a server that gossip does not list: a backup may predate the moment at which the leader added that check.
        """
        store = self._store
        node, health = store.nodes.get(fold(name)), store.checks.get((fold(name), fold(SERF_HEALTH)))
        is_alive = node is not None and (health is None or health.status is not HealthStatus.CRITICAL)
        if old is None:
            if is_alive and (health is None or not terms.for_servers):  # a log of version 0.3 may have a server's node, but no record
                raise Unavailable(f"the name {name} is in use by a node in the catalog: choose another with -node, or deregister that node")
            return
        known, advice = membership_of(store, old), f"choose another with -node, or run rostra node remove {name}"
        gone = (MemberStatus.FAILED, MemberStatus.LEFT)
        is_alive_elsewhere = any(each.status not in gone and not same_host(each.address, host) for each in self._members.named(name))
        if health is None and known.is_server and all(each.status in gone for each in self._members.named(name)):
            is_alive = False
        has_same_host = any(address and same_host(address, host) for address in (known.address, node.address if node is not None else ""))
        may_replace = terms.for_servers or (has_same_host and not known.is_server)
        if is_alive_elsewhere:
            hint = (
                "; if that node has just stopped, this one is admitted automatically once gossip detects the failure" if may_replace else ""
            )
            raise Unavailable(f"the name {name} is in use by a live node: {advice}{hint}")
        if is_alive or self._is_recent(old.create_time_ns):  # neither is proof: the catalog lags behind gossip, as after a quorum loss
            if may_replace:
                advice = (
                    "this node is admitted automatically once that one is known to be gone; to run both, choose another name with -node"
                )
            raise Unavailable(f"the name {name} is in use by a node that may still be running: {advice}")
        if not may_replace:
            holder = "a server" if known.is_server else "a member at another address, which may rejoin"
            raise Unavailable(f"the name {name} is in use by {holder}: {advice}")
