"""The kinds of lock holders, the faults, and which locks each fault may cost."""

from enum import StrEnum
from typing import Final

import msgspec

from tests.process.harness.deployment import FIVE


class Kind(StrEnum):
    """A program or a library that holds a lock, with its default settings."""

    GO_LOCK = "go-lock"
    GO_LOCK_RETRIES = "go-lock-retries"
    """With ``MonitorRetries: 3``."""
    GO_SEMAPHORE = "go-semaphore"
    """With a limit of one holder."""
    CONSUL_LOCK = "consul-lock"
    VAULT = "vault"
    ROSTRA_LOCK = "rostra-lock"
    PYTHON_LOCK = "python-lock"
    PYTHON_ELECTION = "python-election"
    ELECT = "elect"


GO_PROGRAM: Final = frozenset({Kind.GO_LOCK, Kind.GO_LOCK_RETRIES, Kind.GO_SEMAPHORE})
GO_LIBRARY: Final = GO_PROGRAM | {Kind.CONSUL_LOCK, Kind.VAULT}
"""These have no timer: they hold until a blocking query fails, or shows another holder."""
PYTHON_CLIENT: Final = frozenset({Kind.PYTHON_LOCK, Kind.PYTHON_ELECTION})
"""Their sessions depend on no health check."""


class Place(StrEnum):
    """A node, by its role before the fault."""

    CLIENT = "client"
    FOLLOWER = "follower"
    LEADER = "leader"
    REPLICA = "replica"


class Fault(StrEnum):
    PARTITIONED = "partitioned"
    FROZEN = "frozen"
    KILLED = "killed"
    STOPPED = "stopped"
    """By SIGTERM."""
    STALLS = "stalls"
    """Each process that serves a holder is briefly frozen, one after another."""
    SHORT_PARTITIONS = "short-partitions"
    """Each node that serves a holder is briefly partitioned, one after another."""
    ROLLING_RESTART = "rolling-restart"
    """Of all servers."""


class Mode(StrEnum):
    DEFAULT = "default"
    ACLS = "acls"
    ETCD = "etcd"


class Scene(msgspec.Struct, frozen=True):
    """One fault in a new cluster."""

    fault: Fault
    target: Place | None
    """The node that fails. None if the fault visits several."""
    bystanders: tuple[Place, ...] = ()
    """The other nodes that have holders."""
    split: Place | None = None
    """The server that runs as five processes, each on its own host."""
    process: str = ""
    """The process of the target that fails. Empty means all."""
    mode: Mode = Mode.DEFAULT

    def __str__(self) -> str:
        split = self.split and f"split-{self.split}"
        subject = [split, self.process] if self.split is self.target else [split, self.target]
        return "-".join(filter(None, [self.mode, *subject, self.fault]))

    @property
    def places(self) -> tuple[Place, ...]:
        """The nodes that have holders."""
        return (self.target, *self.bystanders) if self.target else self.bystanders

    def costs(self, place: Place, kind: Kind) -> bool:
        """Whether the lock must pass to the rival. Otherwise, the holder must keep it."""
        if place is not self.target:
            return False
        if self.process == "gossip":  # the node becomes critical, but its gateway still serves
            return kind not in PYTHON_CLIENT
        return self.process in ("", "gateway")

    def freezes_api_of(self, place: Place) -> bool:
        """Whether the holders' connections stay open, although nothing responds."""
        return self.fault is Fault.FROZEN and place is self.target and self.process in ("", "gateway")


FAILURES: Final = (Fault.PARTITIONED, Fault.FROZEN, Fault.KILLED)
NOT_LEADER: Final = (Place.CLIENT, Place.FOLLOWER, Place.REPLICA)
NOT_SERVER: Final = (Place.CLIENT, Place.REPLICA)

SCENES: Final = (
    *(Scene(fault, place) for place in NOT_LEADER for fault in FAILURES),
    *(Scene(fault, Place.LEADER, NOT_LEADER) for fault in (*FAILURES, Fault.STOPPED)),
    Scene(Fault.STALLS, None, tuple(Place)),
    Scene(Fault.SHORT_PARTITIONS, None, tuple(Place)),
    Scene(Fault.ROLLING_RESTART, None, NOT_SERVER),
    Scene(Fault.PARTITIONED, Place.FOLLOWER, split=Place.FOLLOWER),
    *(Scene(fault, Place.FOLLOWER, split=Place.FOLLOWER, process=process) for process in FIVE for fault in FAILURES),
    *(Scene(Fault.FROZEN, Place.LEADER, (Place.CLIENT,), split=Place.LEADER, process=process) for process in ("consensus", "catalog")),
    Scene(Fault.KILLED, Place.LEADER, (Place.FOLLOWER,), split=Place.FOLLOWER),
    Scene(Fault.STALLS, None, (Place.LEADER,), split=Place.LEADER),
    # With ACLs and on etcd, each kind of node is partitioned in at least one of the modes, and each failure occurs in both.
    Scene(Fault.PARTITIONED, Place.CLIENT, mode=Mode.ACLS),
    Scene(Fault.PARTITIONED, Place.REPLICA, mode=Mode.ACLS),
    Scene(Fault.KILLED, Place.LEADER, NOT_SERVER, mode=Mode.ACLS),
    Scene(Fault.FROZEN, Place.FOLLOWER, split=Place.FOLLOWER, process="catalog", mode=Mode.ACLS),
    Scene(Fault.PARTITIONED, Place.FOLLOWER, mode=Mode.ETCD),
    Scene(Fault.PARTITIONED, Place.LEADER, (Place.CLIENT,), mode=Mode.ETCD),
    Scene(Fault.KILLED, Place.LEADER, (Place.FOLLOWER,), mode=Mode.ETCD),
    Scene(Fault.FROZEN, Place.LEADER, (Place.REPLICA,), mode=Mode.ETCD),
)


def for_consul(scene: Scene) -> Scene | None:
    """Returns the scene without its replica, or None if Consul has no counterpart."""
    if scene.mode is not Mode.DEFAULT or scene.split or scene.target is Place.REPLICA:
        return None
    return msgspec.structs.replace(scene, bystanders=tuple(place for place in scene.bystanders if place is not Place.REPLICA))
