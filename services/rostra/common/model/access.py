"""The records of access control, and the commands that change them (https://developer.hashicorp.com/consul/docs/security/acl).

Records are immutable. In the catalog, a link has only the ID of its policy or role. Answers also have the present name, and leave out links
to records that are gone. So a renamed or deleted policy changes no token.
"""

from __future__ import annotations

import enum
from base64 import b64encode
from collections.abc import Hashable, Iterator
from hashlib import blake2b
from typing import Final, TypeAlias

from msgspec import Struct

from rostra.common.model.admission import ClusterSecrets, SecretDates

RESERVED: Final = "00000000-0000-0000-0000-0000000000"
"""IDs with this prefix belong to the built-in records."""
MANAGEMENT_POLICY: Final = f"{RESERVED}01"
READ_ONLY_POLICY: Final = f"{RESERVED}02"
ANONYMOUS_TOKEN: Final = f"{RESERVED}02"
ANONYMOUS_SECRET: Final = "anonymous"  # noqa: S105 (everybody knows it)
"""A request without a token has this one."""


class AccessKind(enum.IntEnum):
    """A kind of record. The value is the number in the contract."""

    POLICY = 1
    ROLE = 2
    TOKEN = 3
    AUTH_METHOD = 4
    BINDING_RULE = 5


class Link(Struct, frozen=True, gc=False):
    """A policy or role that a token or role links to."""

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
    """Grants the rules that a template makes for a name. Without datacenters, they are valid in all of them."""

    template: str
    name: str = ""
    datacenters: tuple[str, ...] = ()


class Policy(Struct, frozen=True, gc=False):
    """Rules in HCL or JSON, as they were written. Without datacenters, they are valid in all of them. ``origin``: see ``Copied``."""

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
    """Which machines an invitation admits. ``max_uses`` 0: any number. Each of them gets ``policies`` on its own token."""

    for_servers: bool = False
    max_uses: int = 0
    uses: int = 0
    policies: tuple[Link, ...] = ()
    for_edges: bool = False
    """It admits only replicas of DNS and the gateway."""
    link: str = ""
    """The name of the link that it admits instead of machines."""


class Membership(Struct, frozen=True, gc=False):
    """What the servers know of an admitted node. The fields are described at ``AclMembership`` in acl.proto."""

    is_server: bool = False
    invitation_id: str = ""
    key: bytes = b""
    address: str = ""
    renewed_ns: int = 0
    seen_ns: int = 0
    epoch: int = 0
    fetches_keys: bool = False
    is_edge: bool = False
    is_link: bool = False


class AdmittedNode(Struct, frozen=True):
    """A node in a list. The fields are described at ``AdmittedNode`` in acl.proto."""

    name: str
    is_server: bool
    address: str
    renewed_ns: int
    invitation_id: str
    state: str
    policies: tuple[Link, ...] | None = ()
    """None: the server is too old to tell."""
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
    """The person who has signed on, as ``ISSUER#SUB``. An issuer has no ``#``."""

    def __repr__(self) -> str:
        """Without the secret, so that it gets into no log or error."""
        return f"Token({self.accessor_id!r})"

    @property
    def links(self) -> Hashable:
        """All of the token that its permissions follow from."""
        return (self.policies, self.roles, self.service_identities, self.node_identities, self.templated_policies)

    @property
    def offered_policies(self) -> tuple[Link, ...]:
        """The policies that an invitation gives to nodes. The token itself gets no right from them."""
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
        """The name of the link that this invitation admits; empty for any other token."""
        return "" if self.invitation is None else self.invitation.link

    def is_expired(self, time_ns: int) -> bool:
        """Whether the token is no longer valid at that time."""
        return 0 < self.expiration_time_ns <= time_ns


class AuthMethod(Struct, frozen=True):
    """How to verify the credentials of another system. ``config`` is a JSON object with the settings of the type. Tokens expire after
    ``max_token_ttl_ns``, if it is not 0. ``token_name_format`` is their name, with variables."""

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
        """Without the configuration, which can have credentials."""
        return f"AuthMethod({self.name!r})"


class BindingRule(Struct, frozen=True):
    """What a login through the auth method gets, if the selector matches the verified identity. ``template_variable`` is the name for a
    templated policy; ``bind_name`` is its template then."""

    id: str
    auth_method: str
    bind_type: str
    bind_name: str
    selector: str = ""
    description: str = ""
    create_index: int = 0
    modify_index: int = 0
    template_variable: str = ""


AccessRecord: TypeAlias = Policy | Role | Token | AuthMethod | BindingRule

Copied: TypeAlias = Policy | Role | Token
"""The records that a secondary datacenter copies from the primary one. In a copy, ``origin`` is the primary datacenter. It is empty in a
record that was made here."""


class Replication(Struct, frozen=True):
    """How the copies of a secondary datacenter are. ``primary`` is empty in the primary or only datacenter. Everything is copied up to its
    log index ``index``. Times are in nanoseconds since 1970, 0 for never. ``success_age_ms`` is 0 if unknown."""

    primary: str = ""
    is_running: bool = False
    has_tokens: bool = False
    index: int = 0
    last_success_ns: int = 0
    last_error_ns: int = 0
    error: str = ""
    success_age_ms: int = 0


class Bootstrap(Struct, frozen=True):
    """When the last management token was made by ``BeginAccess``. ``modify_index`` is the reset index, which permits the next one."""

    accessor_id: str
    create_index: int = 0
    modify_index: int = 0


class Secrets(Struct, frozen=True):
    """The present secrets of a cluster that admits its nodes. ``since_ns`` is the time of the log at which it got the first ones."""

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
    """Creates the built-in records that are missing, and a management token if one is given. If the token is ``configured``, it is ignored
    if its secret is known. Else it must be the first, or ``reset_index`` must be that of the last one."""

    token: Token | None = None
    configured: bool = False
    reset_index: int = 0


class ExpireTokens(Struct, frozen=True):
    """Removes tokens that have expired at the time of the log entry."""


class AdmitNode(Struct, frozen=True):
    """Stores the token of a node, and counts a use of the invitation; a server needs none for its own token. ``replaced_index`` is the
    modify index of the token that the node's name has now, or 0. ``date_ns`` takes the place of the entry's time; it is set only if that
    is ahead."""

    token: Token
    invitation_id: str = ""
    replaced_index: int = 0
    date_ns: int = 0


class NoteMember(Struct, frozen=True):
    """Replaces the membership in the token of a node, if that is still the one with this create index."""

    accessor_id: str
    create_index: int
    membership: Membership


class SetSecrets(Struct, frozen=True):
    """Replaces the secrets. Their epoch must follow the present one, so of two changes that were decided at once, one is refused."""

    heritage: ClusterSecrets


AccessCommand: TypeAlias = SetAccess | RemoveAccess | BeginAccess | ExpireTokens | AdmitNode | NoteMember | SetSecrets


class OidcCallback(Struct, frozen=True):
    """The parameters with which a provider has sent the browser back, and the nonce with which the client began."""

    state: str
    code: str
    client_nonce: str
    iss: str | None = None
    """Empty: the provider sent none. None: the client does not pass it on, as those of version 0.4."""
    error: str = ""


class TokenGrants(Struct, frozen=True):
    """What a token may do: the token without its secret, its roles, the policies of both, and how the server decides. The last three name
    what it may see of nodes, services and checks, of sessions, and of keys. Tokens with the same name see the same; empty: everything."""

    token: Token
    policies: tuple[Policy, ...] = ()
    roles: tuple[Role, ...] = ()
    denies_by_default: bool = True
    report_only: bool = False
    visible_catalog: str = ""
    visible_sessions: str = ""
    visible_keys: str = ""


class Expansion(Struct, frozen=True):
    """What the permissions of a token follow from: its roles, the policies of both, and the settings of the server that has answered."""

    policies: tuple[Policy, ...]
    roles: tuple[Role, ...]
    denies_by_default: bool
    down_policy: str
    server: str


def digest(secret: str) -> bytes:
    """What secrets are found by, so that the time of a search says nothing about them."""
    return blake2b(secret.encode(), digest_size=32).digest()


def change_hash(record: Policy | Role | Token) -> str:
    """Differs if the record was changed. The same as in Consul 1.8.7."""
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
