"""The steps of a rotation of the cluster secrets, and the nodes that each waits for (docs/design/admission.md#secret-rotation).

A step is taken once all *followers* (the voters and the live members) have confirmed the previous one. The functions perform no I/O, and
leave the *epoch* (the generation number of the secrets) unchanged. The caller raises it when it writes the result.

A new gossip key (``next_gossip_key``) is first installed, then made the primary (the first of ``gossip_keys``), and finally the others are
dropped. During a CA rotation the former CA stays trusted (``trusts_former``). A follower's ``has_keys`` and ``has_authority`` say that it
has confirmed the current step of each rotation.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from rostra.catalog.cluster.admitted import is_stranger
from rostra.catalog.store.store import Store, fold
from rostra.common.model.access import Membership
from rostra.common.model.admission import ClusterSecrets
from rostra.common.model.catalog import SERF_HEALTH, HealthStatus
from rostra.common.model.members import Member, MemberStatus
from rostra.common.role_clients.gossip import KeyAction
from rostra.common.role_clients.secrets import Follower
from rostra.errors import BadRequest, Conflict

KEY_SIZES: Final = (16, 24, 32)
MAX_KEYS: Final = 16
"""The limit for keys that are installed one by one. A member must list its keys in one packet."""


def with_new_key(secrets: ClusterSecrets, key: bytes) -> ClusterSecrets:
    """Starts a rotation of the gossip key. A rotation in progress is abandoned, and its key dropped unless it is already the primary."""
    primary, *others = secrets.gossip_keys
    kept = (each for each in others if each != secrets.next_gossip_key)
    return replace(secrets, gossip_keys=(primary, *kept, key), next_gossip_key=key)


def with_single_step(secrets: ClusterSecrets, action: KeyAction, key: bytes, followers: Sequence[Follower]) -> ClusterSecrets:
    """Installs, uses or removes one key. Raises ``Conflict`` if that could disconnect a member."""
    keys, others = secrets.gossip_keys, tuple(each for each in secrets.gossip_keys if each != key)
    if len(key) not in KEY_SIZES:
        raise BadRequest(f"key: a gossip key must be 16, 24 or 32 bytes, got {len(key)}", field="key")
    if secrets.next_gossip_key:
        raise Conflict("a gossip key rotation is in progress: rostra rotate status shows the progress")
    if action is KeyAction.INSTALL:
        if len(others) >= MAX_KEYS:
            raise Conflict(f"the keyring has reached the limit of {MAX_KEYS} keys: remove one first")
        return secrets if key in keys else replace(secrets, gossip_keys=(*keys, key))
    if action is KeyAction.USE and key not in keys:
        raise Conflict("the key is not in the keyring")
    if action is KeyAction.REMOVE and key == keys[0]:
        raise Conflict("the primary key cannot be removed: use another one first")
    new = (key, *others) if action is KeyAction.USE else others
    if new != keys and (behind := next((each for each in followers if not each.has_keys), None)):
        raise Conflict(f"{behind.name} does not have the current keys yet: rostra rotate status shows the progress")
    return replace(secrets, gossip_keys=new)


def gossip_step(secrets: ClusterSecrets) -> int:
    """Returns the step of the gossip key's rotation: 0 for none, 1 while the new key is installed, 2 while it is the primary."""
    return 0 if not secrets.next_gossip_key else 2 if secrets.gossip_keys[0] == secrets.next_gossip_key else 1


def next_step(secrets: ClusterSecrets, followers: Sequence[Follower]) -> ClusterSecrets:
    """Advances each rotation whose current step all followers have confirmed. The gossip key and the CA do not wait for each other."""
    key = secrets.next_gossip_key
    if key and all(each.has_keys for each in followers):
        if gossip_step(secrets) == 1:
            secrets = replace(secrets, gossip_keys=(key, *(each for each in secrets.gossip_keys if each != key)))
        else:
            secrets = replace(secrets, gossip_keys=(key,), next_gossip_key=b"")
    if secrets.trusts_former and all(each.has_authority for each in followers):
        secrets = replace(secrets, trusts_former=False)
    return secrets


def followers_of(store: Store, members: Mapping[str, Member], voters: Collection[str]) -> list[Follower]:
    """Returns the voters and the live members, sorted by name.

    A node also counts as live while the catalog says so, because a new leader's gossip may not know it yet. A gossip member that was not
    admitted does not count: under the name of an offline member, it could block the very rotation that locks it out.
    """
    secrets = store.access.cluster_secrets
    assert secrets is not None
    alive = {fold(each.name): each.name for each in members.values() if each.status is MemberStatus.ALIVE and not is_stranger(store, each)}
    for node in store.nodes:
        health = store.checks.get((fold(node.name), fold(SERF_HEALTH)))
        if health is not None and health.status is HealthStatus.PASSING:
            alive.setdefault(fold(node.name), node.name)
    voting = {fold(name): name for name in voters}
    found = []
    for key, name in sorted((voting | alive).items()):
        if (record := store.access.member(name)) is None and key not in voting:
            continue
        membership = (record and record.membership) or Membership()
        # a DNS or gateway replica is no member, but its token can register a node with a serfHealth check
        if membership.is_edge and key not in voting:
            continue
        is_server, is_current = membership.is_server or key in voting, membership.epoch == secrets.epoch
        has_keys = is_current and membership.fetches_keys
        found.append(Follower(name, is_server, key in alive, membership.epoch, has_keys=has_keys, has_authority=is_current))
    return found
