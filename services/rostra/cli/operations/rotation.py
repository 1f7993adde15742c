"""Decides the steps of ``rostra rotate all``, which locks out an attacker (docs/design/admission.md#compromised-servers). No I/O.

A *holder* is a node, invitation, token or auth method with access to secrets. The holders that the operator keeps are *trusted*. The
attacker may still be active, so the procedure first repeats the *lockout*: it removes untrusted holders and changes the backup key and the
management token, until the log shows that no other access was granted in between. Only then does it change the CA and the gossip key.

``inventory`` is always a response of ``GET /v1/operator/secrets/holders``. Besides ``Holders``, it has ``WriteIndexes`` (the log indexes of
the last two ACL writes), ``TokenIndex`` (the last change of the caller's token), ``Fingerprints`` (of the current CA, then of former ones),
``Engine`` (empty for Raft, set for etcd) and ``Open`` (whether a token without permissions may read the gossip key).
"""

import enum
from collections.abc import Collection, Generator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from rostra.errors import BadRequest, Conflict

type Holder = Mapping[str, Any]
"""An entry of ``Holders``. ``Index`` is the log index at which a node was admitted or an auth method was changed, and otherwise 0. ``Edge``
marks a holder without gossip: a replica (a stateless DNS or gateway process) or, with ``Link``, another cluster that reads this one."""
type Inventory = Mapping[str, Any]

NODES: Final = ("server", "client")
MAX_ROUNDS: Final = 5
"""The maximum number of lockout attempts. Each may lead to a CA rotation, and an offline client survives only six of those."""
MAX_SWEEPS: Final = 3
"""The number of removal passes after which the token is replaced regardless, because the attacker may be using that very token."""
_REMOVAL_ORDER: Final = ("token", "rights", "auth method", "invitation", "server", "client")
"""The kinds of holders. "rights" means the permissions of a token that cannot be deleted: the anonymous token, or a node's."""


class Step(enum.Enum):
    """A step of the rotation. The value is the line that announces it."""

    REMOVE = "Revoking access for the compromised secrets"
    BACKUP_KEY = "Changing the backup key"
    TOKEN = "Changing the management token"  # noqa: S105 (no secret)
    AUTHORITY = "Changing the CA"
    GOSSIP_KEY = "Changing the gossip key"


@dataclass
class Progress:
    """The state that the command saves to a file, so that it can continue after an interruption."""

    kept: dict[str, int]
    """The index of each trusted node and auth method, by ``key_of``. A different index means that the record was replaced or changed."""
    stolen: list[str]
    """The names of the compromised nodes, as the operator gave them."""
    backup_key: str | None = None
    """The new public key, which the caller sets in the step ``BACKUP_KEY``; empty until then. None if the key is not changed."""
    closed_index: int = 0
    """The log index at which the lockout succeeded: the token got a secret that no one else could read. 0 until then."""
    leaked_authority: str = ""
    """The fingerprint of the CA at that index."""
    has_gossip_key: bool = False
    """Whether the gossip key has been changed since that index."""
    removed: list[str] = field(default_factory=list)
    """The nodes that the caller has removed."""
    is_done: bool = False
    """Whether only the files and the backup are left."""
    has_replicas: bool = False
    """Whether the cluster had replicas or an invitation for them, and so needs a new one."""


def key_of(holder: Holder) -> str:
    return f"{holder['Kind']} {holder['Name'].lower()}"


def plan(inventory: Inventory, stolen: Collection[str], keep: Collection[str] | None, earlier: Progress | None = None) -> Progress:
    """Decides which holders to keep, and returns the progress to start from.

    ``stolen`` names the compromised nodes, and ``keep`` the trusted ones. Without ``keep``, it keeps all nodes that are not compromised,
    limited to those that an unfinished ``earlier`` run kept. The earlier run is continued, unless it kept different holders or a further
    node is now named as compromised: that node may know the run's new secrets.
    """
    nodes = [each for each in inventory["Holders"] if each["Kind"] in NODES and each["Index"]]
    names = {each["Name"].lower() for each in nodes}
    if inventory["Open"]:
        raise Conflict("Anyone can read the gossip key: first set acl.default_policy to deny, and disable report mode")
    if keep is not None:
        if both := sorted(set(keep) & set(stolen)):
            raise BadRequest(f"-keep: {both[0]} is also listed in -stolen", field="keep")
        if unknown := sorted(set(keep) - names):
            raise BadRequest(f"-keep: {unknown[0]} is not a member; rostra node list shows the names", field="keep")
    elif earlier is not None and not earlier.is_done:
        nodes = [each for each in nodes if earlier.kept.get(key_of(each)) == each["Index"]]
    to_keep = [each for each in nodes if each["Name"].lower() in (names - set(stolen) if keep is None else keep)]
    kept = {key_of(each): each["Index"] for each in (*to_keep, *(each for each in inventory["Holders"] if each["Kind"] == "auth method"))}
    if (
        earlier is not None
        and set(stolen) <= set(earlier.stolen)
        and (len(to_keep) == len(names) if earlier.is_done else kept == earlier.kept)
    ):
        return earlier
    progress = Progress(kept, sorted(stolen), "" if inventory["BackupKey"] else None)
    has_replicas = any(each.get("Edge") and not each.get("Link") for each in inventory["Holders"])
    progress.has_replicas = has_replicas or (earlier is not None and earlier.has_replicas)
    _require_servers(progress, inventory)
    return progress


def unwanted(progress: Progress, inventory: Inventory) -> list[Holder]:
    """Returns the holders to remove, in order.

    Anything that can admit a node comes first. Offline servers precede running ones, whose votes are still needed.
    """
    found = (each for each in inventory["Holders"] if progress.kept.get(key_of(each)) != each["Index"])
    return sorted(found, key=lambda each: (_REMOVAL_ORDER.index(each["Kind"]), each["Alive"]))


def steps(progress: Progress, inventory: Inventory) -> Generator[Step, Inventory]:
    """Yields the steps. For each, the caller saves ``progress``, performs the step, and sends back the new list of holders."""
    rounds = 0
    while not progress.is_done:
        _require_servers(progress, inventory)
        # The lockout holds only while the token's change is still the last ACL write.
        if not (_is_clean(progress, inventory) and inventory["WriteIndexes"][-1] == progress.closed_index):
            if (rounds := rounds + 1) > MAX_ROUNDS:
                raise Conflict(
                    "Nodes or tokens keep appearing. Block the compromised machine in the firewall, remove acl.tokens.initial_management "
                    "from the servers, and repeat the command"
                )
            inventory = yield from _lock_out(progress, inventory)
        elif inventory["Fingerprints"][0] == progress.leaked_authority:
            inventory = yield Step.AUTHORITY
        elif not progress.has_gossip_key:
            inventory = yield Step.GOSSIP_KEY
            progress.has_gossip_key = True
        else:
            progress.is_done = True


def _lock_out(progress: Progress, inventory: Inventory) -> Generator[Step, Inventory, Inventory]:
    """Yields the steps of one lockout attempt, and records in ``progress`` whether it succeeded.

    The backup key is changed before the token, because a backup contains the new token. The new token is safe only if no untrusted holder
    existed at the last check, and no permission was granted between that check and the token's change.
    """
    progress.closed_index, progress.has_gossip_key = 0, False
    for _ in range(MAX_SWEEPS):
        if unwanted(progress, inventory):
            inventory = yield Step.REMOVE
    if not _has_backup_key(progress, inventory):
        inventory = yield Step.BACKUP_KEY
    before, inventory = inventory, (yield Step.TOKEN)
    if _is_clean(progress, before) and inventory["WriteIndexes"] == [before["WriteIndexes"][-1], inventory["TokenIndex"]]:
        progress.closed_index, progress.leaked_authority = inventory["TokenIndex"], inventory["Fingerprints"][0]
    return inventory


def _is_clean(progress: Progress, inventory: Inventory) -> bool:
    """Whether no untrusted holder is left, and the backup key needs no further change."""
    return not unwanted(progress, inventory) and _has_backup_key(progress, inventory)


def _has_backup_key(progress: Progress, inventory: Inventory) -> bool:
    """Whether the cluster uses the new backup key, or no new one is needed."""
    return progress.backup_key is None or "" != progress.backup_key == inventory["BackupKey"]


def _require_servers(progress: Progress, inventory: Inventory) -> None:
    """Raises ``Conflict`` if a trusted server is offline, because with the compromised CA another machine could join Raft under its
    name."""
    for each in inventory["Holders"]:
        if each["Kind"] == "server" and progress.kept.get(key_of(each)) == each["Index"] and not each["Alive"] and not inventory["Engine"]:
            name = each["Name"]
            raise Conflict(f"The server {name} is not running, or another machine has its name: start it, or remove it with -stolen {name}")
