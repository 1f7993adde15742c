"""The state of a secure cluster, with revoked and removed records."""

from collections.abc import AsyncIterator, Callable, Sequence
from typing import Any

import pytest
from msgspec.structs import replace

from rostra.catalog.backup.backup import Backup
from rostra.catalog.backup.restore_upload import AdmissionContext, restore
from rostra.catalog.store.access_tables import AccessTables
from rostra.common.backup.records import Restored
from rostra.common.model.access import (
    ANONYMOUS_TOKEN,
    AccessKind,
    AdmitNode,
    BeginAccess,
    Invitation,
    Link,
    Membership,
    NodeIdentity,
    Policy,
    RemoveAccess,
    Role,
    SetAccess,
    SetSecrets,
    Token,
)
from rostra.common.model.admission import ClusterSecrets, node_accessor
from rostra.common.model.catalog import SERF_HEALTH, Check, HealthStatus, Node, Registration, RestorePart, RestoreTerms, Revived, Service
from rostra.common.model.commands import encode_command
from rostra.errors import Unsupported
from rostra.version import COMMAND_LEVEL

from ..helpers import Book, op

OURS = ClusterSecrets("ours", "key", (bytes(32),), "consul", epoch=1)
THEIRS = replace(OURS, authority="theirs")
FORMATS = pytest.mark.parametrize("in_consuls_format", [False, True])


class Cluster(Book):
    """IDs are the names of the records. ``level`` is what all servers understand."""

    def __init__(self, cluster_id: str, cluster_secrets: ClusterSecrets | None = OURS, *, level: int = COMMAND_LEVEL) -> None:
        super().__init__()
        self.id, self.first, self.level = cluster_id, cluster_secrets, level
        if cluster_secrets is not None:
            self.ok(BeginAccess(Token(f"first-{cluster_id}", f"secret of first-{cluster_id}"), configured=True))
            self.ok(SetSecrets(cluster_secrets))

    @property
    def access(self) -> AccessTables:
        return self.state.store.access

    def token(self, name: str, *policies: str, roles: Sequence[str] = (), **more: Any) -> None:
        token = Token(name, f"secret of {name}", f"about {name}", tuple(map(Link, policies)), tuple(map(Link, roles)))
        self.ok(SetAccess(replace(token, **more), create=name not in self.access.tokens))

    def policy(self, name: str, /, rules: str = 'operator = "write"', **more: Any) -> None:
        self.ok(SetAccess(replace(Policy(name, name, rules=rules), **more), create=name not in self.access.policies))

    def role(self, name: str, *policies: str) -> None:
        self.ok(SetAccess(Role(name, name, policies=tuple(map(Link, policies))), create=name not in self.access.roles))

    def admit(self, name: str, invitation: str = "", machine: str = "") -> None:
        identities = (NodeIdentity(name, "dc1"),)
        token = Token(node_accessor(name), f"secret of {machine or name}", name, node_identities=identities, membership=Membership(epoch=9))
        self.ok(AdmitNode(token, invitation))
        self.agent(name, machine=machine)

    def agent(self, name: str, address: str = "10.0.0.1", machine: str = "") -> None:
        alive = Check(name, SERF_HEALTH, "Serf", HealthStatus.PASSING)
        service = Service(f"on-{machine or name}", "web")
        self.ok(Registration(Node(name, address, id=node_accessor(f"id {machine or name}")), service=service, checks=(alive,)))

    def delete(self, *names: str, kind: AccessKind = AccessKind.TOKEN) -> None:
        for name in names:
            self.ok(RemoveAccess(kind, name))

    def remove(self, name: str) -> None:
        self.delete(node_accessor(name))
        self.deregister(name)

    def backup(self, *, in_consuls_format: bool = True, has_secrets: bool = True) -> bytes:
        cluster_secrets = (self.access.cluster_secrets or self.first) if has_secrets else None
        return b"".join(Backup(self.state, self.id, "dc1", in_consuls_format=in_consuls_format, cluster_secrets=cluster_secrets).file())

    async def restore(
        self, file: bytes, before_last: Callable[[], None] = lambda: None, names: Revived | None = None, **terms: Any
    ) -> Restored:
        async def chunks() -> AsyncIterator[bytes]:
            yield file

        async def propose(part: RestorePart) -> int:
            encoded = encode_command(part, b"")
            if encoded.level > self.level:
                raise Unsupported(f"a command of level {encoded.level}")
            if part.last:
                before_last()
            return self.ok(encoded.command).outcome.index

        async def has_secrets() -> None:
            pass

        admitting = self.first and AdmissionContext(RestoreTerms(self.id, **terms), self.first, has_secrets)
        *_, restored = [step async for step in restore(chunks(), lambda: self.state, propose, admitting, own_cluster=self.id, names=names)]
        assert isinstance(restored, Restored)
        return restored

    def members(self) -> set[str]:
        return {each.node_identities[0].node for each in self.access.tokens if each.node_identities}

    def tokens(self) -> set[str]:
        return {each.accessor_id for each in self.access.tokens if not each.node_identities} - {ANONYMOUS_TOKEN}

    def nodes(self) -> set[str]:
        return set(self.state.store.nodes.keys())

    def rules(self, name: str) -> set[str]:
        token = self.access.tokens.get(name)
        assert token is not None
        roles = [role for link in token.roles if (role := self.access.roles.get(link.id))]
        links = [link for holder in (token, *roles) for link in holder.policies]
        return {policy.rules for link in links if (policy := self.access.policies.get(link.id))}


def lived(cluster_id: str = "a", cluster_secrets: ClusterSecrets = OURS) -> Cluster:
    cluster = Cluster(cluster_id, cluster_secrets)
    cluster.token("once", invitation=Invitation(max_uses=1))
    cluster.token("revoked", invitation=Invitation(for_servers=True))
    for name in ("app", "leaked"):
        cluster.token(name)
    for name in ("honest", "stolen"):
        cluster.admit(name)
    cluster.register("printer")
    cluster.ok(op("set", b"key", b"value"))
    return cluster


TAKINGS: dict[str, Callable[[Cluster], None]] = {
    "the links are removed": lambda cluster: cluster.token("t"),
    "the rules are changed": lambda cluster: cluster.policy("p", 'operator = "read"'),
    "the policy is deleted": lambda cluster: cluster.delete("p", kind=AccessKind.POLICY),
    "the role is deleted": lambda cluster: cluster.delete("r", kind=AccessKind.ROLE),
    "the role is emptied": lambda cluster: cluster.role("r"),
    "a new policy denies": lambda cluster: (cluster.policy("no", 'operator = "deny"'), cluster.role("r", "p", "no"))[0],
}
