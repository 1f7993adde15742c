"""The ACL records, and the log commands that change them (https://developer.hashicorp.com/consul/docs/security/acl).

Records are immutable. In the catalog, a ``Link`` to a policy or role has only its ID. Responses add the current name, and omit references
to deleted records. Renaming or deleting a policy therefore changes no token.

A cluster that admits its nodes also stores its invitations and members as tokens with additional fields. A member is a node with an agent,
or an "edge", which has no gossip: a DNS or gateway replica, or a linked cluster. A replica is a stateless process that connects directly to
the servers. A linked cluster is another cluster that may read this one; "link" means this everywhere except in ``Link`` and
``Token.links``.
"""

import enum
from base64 import b64encode
from collections.abc import Hashable, Iterator
from hashlib import blake2b
from typing import Final

from msgspec import Struct

from rostra.common.model.admission import ClusterSecrets, SecretDates

RESERVED: Final = "00000000-0000-0000-0000-0000000000"
"""IDs with this prefix belong to the built-in records."""
MANAGEMENT_POLICY: Final = f"{RESERVED}01"
READ_ONLY_POLICY: Final = f"{RESERVED}02"
ANONYMOUS_TOKEN: Final = f"{RESERVED}02"
ANONYMOUS_SECRET: Final = "anonymous"  # noqa: S105 (everybody knows it)
"""The secret that a request without a token is treated as having."""


class AccessKind(enum.IntEnum):
    """A kind of record. The value is the number in the protobuf enum."""

    POLICY = 1
    ROLE = 2
    TOKEN = 3
    AUTH_METHOD = 4
    BINDING_RULE = 5


class Link(Struct, frozen=True, gc=False):
    """A reference from a token or role to a policy or role."""

    id: str = ""
    name: str = ""


class ServiceIdentity(Struct, frozen=True, gc=False):
    """Grants what an instance of the service needs. Without datacenters, it is valid in all of them."""

    service: str
    datacenters: tuple[str, ...] = ()


class NodeIdentity(Struct, frozen=True, gc=False):
    """Grants what the agent of the node needs, in one datacenter."""

    node: str
    datacenter: str


class TemplatedPolicy(Struct, frozen=True, gc=False):
    """Grants the rules that a template generates for a name. Without datacenters, they are valid in all of them."""

    template: str
    name: str = ""
    datacenters: tuple[str, ...] = ()


class Policy(Struct, frozen=True, gc=False):
    """Rules in HCL or JSON, as they were written. Without datacenters, they are valid in all of them. ``origin`` is the primary datacenter
    in a replicated copy, and otherwise empty."""

    id: str
    name: str
    description: str = ""
    rules: str = ""
    datacenters: tuple[str, ...] = ()
    create_index: int = 0
    modify_index: int = 0
    origin: str = ""


class Role(Struct, frozen=True, gc=False):
    """A named set of policies and identities."""

    id: str
    name: str
    description: str = ""
    policies: tuple[Link, ...] = ()
    service_identities: tuple[ServiceIdentity, ...] = ()
    node_identities: tuple[NodeIdentity, ...] = ()
    create_index: int = 0
    modify_index: int = 0
    templated_policies: tuple[TemplatedPolicy, ...] = ()
    origin: str = ""


class Invitation(Struct, frozen=True, gc=False):
    """The terms of an invitation to join the cluster. A ``max_uses`` of 0 means no limit. Each admitted machine gets ``policies`` on its
    own token."""

    for_servers: bool = False
    max_uses: int = 0
    uses: int = 0
    policies: tuple[Link, ...] = ()
    for_edges: bool = False
    """Whether it admits only DNS and gateway replicas."""
    link: str = ""
    """The name of the cluster link that it admits instead of machines."""


class Membership(Struct, frozen=True, gc=False):
    """What the servers know about an admitted node, from its admission and its periodic reports (``AclMembership`` in acl.proto)."""

    is_server: bool = False
    invitation_id: str = ""
    key: bytes = b""
    """The SHA-256 of its public key, or empty if that is not known yet."""
    address: str = ""
    renewed_ns: int = 0
    """The wall-clock time of its last report. ``seen_ns`` is the log's monotonic time of the same report."""
    seen_ns: int = 0
    epoch: int = 0
    """The generation number of the cluster secrets that it has."""
    fetches_keys: bool = False
    """False if ``epoch`` was stored for a client of version 0.3, which did not fetch the gossip keys of that epoch."""
    is_edge: bool = False
    is_link: bool = False


class AdmittedNode(Struct, frozen=True):
    """An entry in the list of admitted nodes (``AdmittedNode`` in acl.proto). ``renewed_ns`` is the time of its admission or last report.
    ``state`` is its status in gossip or, for an edge, whether it still reports."""

    name: str
    is_server: bool
    address: str
    renewed_ns: int
    invitation_id: str
    state: str
    policies: tuple[Link, ...] = ()
    is_edge: bool = False
    is_link: bool = False


class Token(Struct, frozen=True, gc=False):
    """A credential. ``secret_id`` is what a request carries; ``accessor_id`` names the token and grants nothing. Times are in nanoseconds
    since 1970; the expiration time is 0 for a token that does not expire."""

    accessor_id: str
    secret_id: str = ""
    description: str = ""
    policies: tuple[Link, ...] = ()
    roles: tuple[Link, ...] = ()
    service_identities: tuple[ServiceIdentity, ...] = ()
    node_identities: tuple[NodeIdentity, ...] = ()
    is_local: bool = False
    create_time_ns: int = 0
    expiration_time_ns: int = 0
    auth_method: str = ""
    create_index: int = 0
    modify_index: int = 0
    templated_policies: tuple[TemplatedPolicy, ...] = ()
    origin: str = ""
    name: str = ""
    invitation: Invitation | None = None
    membership: Membership | None = None
    account: str = ""
    """The user who logged in by single sign-on, as ``ISSUER#SUB``. An issuer contains no ``#``."""
    replaces: str = ""
    """The accessor ID of the token that this one replaces (``token_replacement``)."""
    replaced_digests: tuple[bytes, ...] = ()
    """The digests of the secrets of that token and of those before it, the oldest first."""

    def __repr__(self) -> str:
        """Omits the secret, so that it cannot leak into a log or an error."""
        return f"Token({self.accessor_id!r})"

    @property
    def links(self) -> Hashable:
        """All fields that determine the token's permissions."""
        return (self.policies, self.roles, self.service_identities, self.node_identities, self.templated_policies)

    @property
    def offered_policies(self) -> tuple[Link, ...]:
        """The policies that an invitation gives to nodes. The token itself gets no permissions from them."""
        return () if self.invitation is None else self.invitation.policies

    @property
    def is_edge(self) -> bool:
        """Whether the token is the record of a member without gossip: a replica or a link."""
        return self.membership is not None and self.membership.is_edge

    @property
    def is_link(self) -> bool:
        """Whether the token is the record of another cluster that reads this one."""
        return self.membership is not None and self.membership.is_link

    @property
    def is_replica(self) -> bool:
        """Whether the token is the record of a DNS or gateway replica."""
        return self.is_edge and not self.is_link

    @property
    def invited_link(self) -> str:
        """The name of the link that this invitation admits, or an empty string for any other token."""
        return "" if self.invitation is None else self.invitation.link

    def is_expired(self, time_ns: int) -> bool:
        """Whether the token is no longer valid at that time."""
        return 0 < self.expiration_time_ns <= time_ns


class AuthMethod(Struct, frozen=True):
    """A method to verify the credentials of another system. ``config`` is a JSON object with the settings for its type. The tokens that it
    creates expire after ``max_token_ttl_ns``, unless that is 0. ``token_name_format`` is the template for their names."""

    name: str
    type: str
    display_name: str = ""
    description: str = ""
    max_token_ttl_ns: int = 0
    token_locality: str = ""
    config: str = "{}"
    create_index: int = 0
    modify_index: int = 0
    token_name_format: str = ""

    def __repr__(self) -> str:
        """Omits the configuration, which can contain credentials."""
        return f"AuthMethod({self.name!r})"


class BindingRule(Struct, frozen=True):
    """A rule that grants permissions to a login through the auth method, if the selector matches the verified identity. For a templated
    policy, ``bind_name`` is the template, and ``template_variable`` is the name to fill in."""

    id: str
    auth_method: str
    bind_type: str
    bind_name: str
    selector: str = ""
    description: str = ""
    create_index: int = 0
    modify_index: int = 0
    template_variable: str = ""


AccessRecord = Policy | Role | Token | AuthMethod | BindingRule

type Copied = Policy | Role | Token
"""The records that a secondary datacenter replicates from the primary one. In a copy, ``origin`` is the primary datacenter. It is empty in
a record that was created locally."""


class Replication(Struct, frozen=True):
    """The status of ACL replication in a secondary datacenter. ``primary`` is empty in the primary or only datacenter. Everything up to the
    primary's log index ``index`` has been copied. Times are in nanoseconds since 1970, with 0 for never. ``success_age_ms`` is 0 if it is
    unknown."""

    primary: str = ""
    is_running: bool = False
    has_tokens: bool = False
    index: int = 0
    last_success_ns: int = 0
    last_error_ns: int = 0
    error: str = ""
    success_age_ms: int = 0


class Bootstrap(Struct, frozen=True):
    """Records the last ACL bootstrap, in which ``BeginAccess`` created a management token. ``modify_index`` is the reset index, which
    permits another bootstrap."""

    accessor_id: str
    create_index: int = 0
    modify_index: int = 0


class Secrets(Struct, frozen=True):
    """The current secrets (the CA and the gossip keys) of a cluster that admits its nodes. ``since_ns`` is the log time at which it got its
    first secrets."""

    cluster_secrets: ClusterSecrets
    create_index: int = 0
    modify_index: int = 0
    since_ns: int = 0
    dates: SecretDates = SecretDates()


class SetAccess(Struct, frozen=True):
    """Replaces a record as a whole, or creates one if ``create`` is set. An auth method is created or replaced in either case."""

    record: AccessRecord
    create: bool = False


class RemoveAccess(Struct, frozen=True):
    """Removes a record. An unknown one is ignored."""

    kind: AccessKind
    id: str


class BeginAccess(Struct, frozen=True):
    """Bootstraps ACLs: creates the missing built-in records, and a management token if one is given.

    A ``configured`` token, which comes from a server's configuration, is ignored if its secret already exists. Any other token must be the
    first, or ``reset_index`` must match the last bootstrap.
    """

    token: Token | None = None
    configured: bool = False
    reset_index: int = 0


class ExpireTokens(Struct, frozen=True):
    """Removes tokens that have expired at the time of the log entry."""


class AdmitNode(Struct, frozen=True):
    """Stores the token of a node, and counts a use of the invitation. A server needs no invitation for its own token.

    ``replaced_index`` is the modify index of the token that this node name currently has, or 0. ``date_ns`` is used instead of the log
    entry's time; it is the wall-clock time, and is set only if the log's time is so far ahead that a valid invitation was refused.
    """

    token: Token
    invitation_id: str = ""
    replaced_index: int = 0
    date_ns: int = 0


class NoteMember(Struct, frozen=True):
    """Replaces the membership in a node's token, provided that the token still has this create index."""

    accessor_id: str
    create_index: int
    membership: Membership


class SetSecrets(Struct, frozen=True):
    """Replaces the cluster secrets (``cluster_secrets``). Their epoch (generation number) must follow the current one, so one of two
    concurrent changes is refused."""

    cluster_secrets: ClusterSecrets


type AccessCommand = SetAccess | RemoveAccess | BeginAccess | ExpireTokens | AdmitNode | NoteMember | SetSecrets


class OidcCallback(Struct, frozen=True):
    """The parameters with which an OIDC provider redirected the browser back, and the nonce with which the client started the login."""

    state: str
    code: str
    client_nonce: str
    iss: str | None = None
    """The issuer. Empty if the provider sent none; None if the client does not forward it."""
    error: str = ""


class TokenGrants(Struct, frozen=True):
    """Everything that determines a token's permissions: the token without its secret, its roles, the policies of both, and the server's ACL
    settings.

    The ``visible_…`` fields identify what it may read of nodes, services and checks, of sessions, and of keys. Tokens with the same
    identifier see the same records. An empty identifier means everything.
    """

    token: Token
    policies: tuple[Policy, ...] = ()
    roles: tuple[Role, ...] = ()
    denies_by_default: bool = True
    report_only: bool = False
    visible_catalog: str = ""
    visible_sessions: str = ""
    visible_keys: str = ""


class Expansion(Struct, frozen=True):
    """The sources of a token's permissions: its roles, the policies of both, and the settings of the server that responded."""

    policies: tuple[Policy, ...]
    roles: tuple[Role, ...]
    denies_by_default: bool
    down_policy: str
    server: str


def digest(secret: str) -> bytes:
    """Returns the hash by which a secret is looked up, so that the timing of a lookup reveals nothing about secrets."""
    return blake2b(secret.encode(), digest_size=32).digest()


def change_hash(record: Policy | Role | Token) -> str:
    """Returns a hash of the record's content that changes when the record does. It is the same as in Consul 1.8.7."""
    return b64encode(digest("".join(_hashed(record)))).decode()


def _hashed(record: Policy | Role | Token) -> Iterator[str]:
    match record:
        case Policy():
            yield from (record.name, record.description, record.rules, *record.datacenters)
            return
        case Role():
            yield from (record.name, record.description)
        case Token():
            yield from (record.name, record.description, "local" if record.is_local else "global")
    yield from (link.id for link in record.policies)
    if isinstance(record, Token):
        yield from (link.id for link in record.roles)
    for service in record.service_identities:
        yield from (service.service, *service.datacenters)
    for node in record.node_identities:
        yield from (node.node, node.datacenter)
    for templated in record.templated_policies:
        yield from (templated.template, templated.name, *templated.datacenters)
