"""Tracks the members of a gossip pool and their states: SWIM's alive, suspect and dead with incarnations (Das 2002, section 4.2),
Lifeguard's suspicion (Dadgar 2018), and memberlist's rules for addresses, leaving and removal (gossip-wire section 9).

Messages about a member are ordered by its incarnation, which only the member itself increases. At equal incarnation the worse state wins:
alive < suspect < dead < left. So an old message never undoes a newer one, and the order of arrival does not matter. The protocol has one
exception: a suspicion never brings a dead member back, only the member itself does.

A *row* is one member's entry in a push-pull, the full state exchange over TCP. A *claim* is an alive message that uses a known member's
name from another address; its sender is the *claimant*. A member is *gone* if it is dead or has left. Its *meta* holds its encoded tags.
"""

import enum
import math
import random
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Final, NamedTuple, assert_never

from msgspec import Struct
from msgspec.structs import replace

from rostra.gossip.swim.awareness import Awareness
from rostra.gossip.swim.broadcasts import BroadcastQueue
from rostra.gossip.swim.suspicion import Suspicion
from rostra.gossip.swim.timing import Timing
from rostra.gossip.wire import limits
from rostra.gossip.wire.address import Address
from rostra.gossip.wire.errors import Reason, WireError
from rostra.gossip.wire.messages import Alive, Dead, Row, RowState, Suspect, encode_message, encode_row
from rostra.gossip.wire.versions import Versions, check_compatible

CLAIMS_MAX: Final = 256
"""Maximum number of claims that are remembered. A further claimant can get the name only through a later message."""
_INCARNATION_MAX: Final = 2**32 - 1
_LIVING: Final = (RowState.ALIVE, RowState.SUSPECT)


class NodeState(enum.IntEnum):
    """The states in order: at equal incarnation the higher one wins. The numbers are those of a push-pull row."""

    ALIVE = 0
    SUSPECT = 1
    DEAD = 2
    LEFT = 3

    @property
    def is_gone(self) -> bool:
        return self >= NodeState.DEAD


class Node(Struct, frozen=True):
    """One member, as memberlist's layer knows it."""

    name: str
    address: Address
    meta: bytes
    versions: Versions
    incarnation: int
    state: NodeState
    changed_at: float


class NamedAddress(NamedTuple):
    """Identifies one process by its name in the pool and its address."""

    name: str
    address: Address


class NodeJoined(Struct, frozen=True):
    """A member appeared, or came back after it was dead or had left."""

    node: Node


class NodeUpdated(Struct, frozen=True):
    """A living member has new meta, or only a new incarnation."""

    node: Node
    meta_changed: bool


class NodeSuspected(Struct, frozen=True):
    node: Node
    accuser: str


class NodeGone(Struct, frozen=True):
    """A member is dead, or has left; ``node.state`` says which."""

    node: Node
    accuser: str


class Refuted(Struct, frozen=True):
    """This member refuted a message that called it suspect or dead, or that gave wrong data about it."""

    incarnation: int


class NameClaimed(Struct, frozen=True):
    """A message names ``node`` with another address. The member has moved, the message is old, or there is a second process."""

    node: Node
    address: Address


type NodeEvent = NodeJoined | NodeUpdated | NodeSuspected | NodeGone | Refuted | NameClaimed

type Admit = Callable[[str, Address, bytes], str]
"""Returns why a member with this name, address and meta is not accepted, or an empty string if it is accepted."""


def admit_all(name: str, address: Address, meta: bytes) -> str:
    return ""


type SameNode = Callable[[bytes, bytes], bool]
"""Returns whether two metas belong to the same node, regardless of its address."""


def never_same_node(meta: bytes, other: bytes) -> bool:
    return False


class Membership:
    """The state machine of all members. Inputs are received messages and the results of probes. Outputs are events, which the caller takes
    after each input, and messages in the broadcast queue. A message that no correct peer sends raises ``WireError`` and changes nothing."""

    def __init__(
        self,
        local: Node,
        *,
        timing: Timing,
        awareness: Awareness,
        broadcasts: BroadcastQueue,
        rng: random.Random,
        admit: Admit = admit_all,
        in_pool: Admit = admit_all,
        same_node: SameNode = never_same_node,
    ) -> None:
        self.is_leaving = False
        self._name = local.name
        self._timing = timing
        self._awareness = awareness
        """Lifeguard's score of this member's own health. Each refutation worsens it."""
        self._broadcasts = broadcasts
        self._rng = rng
        self._admit = admit
        self._in_pool = in_pool
        self._same_node = same_node
        self._nodes: dict[str, Node] = {}
        self._rows: dict[bytes, NodeState] = {}
        """The encoded row of each member, with its state."""
        self._living_versions: Counter[Versions] = Counter()
        """How many members that are not gone have each combination of protocol versions."""
        self._ring: list[str] = [local.name]
        self._suspicions: dict[str, Suspicion] = {}
        self._claims: dict[NamedAddress, Alive] = {}
        self._displacing_claimants: set[NamedAddress] = set()
        """The claimants of this member's own name that a peer's push-pull has listed as the alive member."""
        self._earliest_expiry = math.inf
        self._events: list[NodeEvent] = [NodeJoined(local)]
        self._store(local)
        self._broadcast_alive(local)

    # Current state

    @property
    def local(self) -> Node:
        return self._nodes[self._name]

    @property
    def nodes(self) -> Mapping[str, Node]:
        """All members that have not been removed, in any state, including this one."""
        return self._nodes

    @property
    def ring(self) -> Sequence[str]:
        """Names in the order of probing. New names are inserted at a random position (SWIM section 4.3)."""
        return self._ring

    @property
    def claims(self) -> Mapping[NamedAddress, Alive]:
        """The last alive message of each claimant. The module ``name_conflicts`` decides when a claim is forgotten."""
        return self._claims

    @property
    def is_displaced(self) -> bool:
        """Whether other members know a second process under this member's name. Messages that this member sends about itself then affect
        that process."""
        return bool(self._displacing_claimants)

    @property
    def is_alone(self) -> bool:
        """Whether no other member is known, in any state."""
        return len(self._ring) == 1

    @property
    def deadline(self) -> float:
        """The earliest time at which a suspected member can be declared dead. May be too early: it is read after every packet, so it must
        not search all suspicions."""
        return self._earliest_expiry if self._suspicions else math.inf

    def take_events(self) -> list[NodeEvent]:
        events, self._events = self._events, []
        return events

    def choose(self, count: int, accept: Callable[[Node], bool]) -> list[Node]:
        """Returns up to ``count`` random members that ``accept`` accepts. In a large pool it may return fewer after unlucky draws."""
        size = len(self._ring)
        few = size < 3 * count
        chosen: dict[str, Node] = {}
        for name in self._rng.sample(self._ring, size) if few else (self._rng.choice(self._ring) for _ in range(3 * size)):
            if len(chosen) == count:
                break
            if name not in chosen and accept(node := self._nodes[name]):
                chosen[name] = node
        return list(chosen.values())

    # Received messages

    def on_alive(self, message: Alive, now: float) -> None:
        name, address = message.node, Address(message.ip, message.port or self.local.address.port)
        if name == self._name and self.is_leaving:
            return
        known = self._nodes.get(name)
        if known is not None and name != self._name and address == known.address and message.incarnation <= known.incarnation:
            return  # an old message: by far the most frequent case, so it is checked first
        versions = self._validate_alive(message, address)
        if known is None:
            if len(self._nodes) >= limits.MEMBERS:
                raise WireError(Reason.QUEUE_FULL, "members")
            if message.incarnation > 0:
                updated = Node(name, address, message.meta, versions, message.incarnation, NodeState.ALIVE, now)
                self._ring.insert(self._rng.randrange(len(self._ring) + 1), name)
                self._becomes_alive(updated, message)
                self._events.append(NodeJoined(updated))
            return
        if address != known.address and not self._may_move(known, message, now):
            self._record_claim(NamedAddress(name, address), message)
            self._events.append(NameClaimed(known, address))
            return
        if name == self._name:
            self._on_alive_about_us(message, known)
            return
        self._replace(known, address, message, versions, now)

    def on_suspect(self, message: Suspect, now: float) -> None:
        known = self._nodes.get(message.node)
        if known is None or message.incarnation < known.incarnation:
            if message.node == self._name and not self.is_leaving:
                self._broadcast_alive(self.local)  # the sender has missed the refutation
            return
        self._check_incarnation(message.incarnation)
        if known.state.is_gone:
            return
        suspicion = self._suspicions.get(known.name)
        if suspicion is not None and message.incarnation == known.incarnation:
            if suspicion.confirm(message.accuser):
                self._earliest_expiry = min(self._earliest_expiry, suspicion.deadline)
                self._broadcasts.add(encode_message(message), known.name)
            return
        # A suspicion at a higher incarnation than the current one: the member has refuted the current one, but the refutation did not
        # arrive here. memberlist counts this as a confirmation. We start a new suspicion with the full timeout: this is fairer, and
        # independent of the order of arrival.
        if known.name == self._name:
            self._refute(message.incarnation)
            return
        self._broadcasts.add(encode_message(message), known.name)
        suspicion = Suspicion(message.accuser, now, members=len(self._nodes), timing=self._timing)
        self._suspicions[known.name] = suspicion
        self._earliest_expiry = min(self._earliest_expiry, suspicion.deadline)
        suspected = replace(known, incarnation=message.incarnation, state=NodeState.SUSPECT, changed_at=now)
        self._store(suspected)
        self._events.append(NodeSuspected(suspected, message.accuser))

    def on_dead(self, message: Dead, now: float) -> None:
        known = self._nodes.get(message.node)
        if known is None or message.incarnation < known.incarnation:
            return
        self._check_incarnation(message.incarnation)
        state = NodeState.LEFT if message.accuser == message.node else NodeState.DEAD
        if known.state.is_gone:
            # memberlist ignores a dead message about a member that is already gone. Recording the newer state makes the result independent
            # of the order of arrival. It costs nothing: it is not broadcast. Its only effect is that an older alive message can no longer
            # bring the member back.
            if (message.incarnation, state) > (known.incarnation, known.state):
                gone = replace(known, incarnation=message.incarnation, state=state)
                self._store(gone)
                if state is not known.state:
                    self._events.append(NodeGone(gone, message.accuser))
            return
        if known.name == self._name and not self.is_leaving:
            self._refute(message.incarnation)
            return
        if self._claims and known.name != self._name and self._may_mean_claimant(known, message):
            self.on_suspect(Suspect(incarnation=message.incarnation, node=known.name, accuser=self._name), now)
            return
        self._becomes_gone(state, message, now)

    def knows(self, row: bytes) -> bool:
        """Whether this encoded push-pull row equals our own row and therefore changes nothing. False for a suspect member: its row counts
        as a confirmation."""
        return self._rows.get(row) in (NodeState.ALIVE, NodeState.LEFT)

    def check_versions(self, rows: Iterable[Row]) -> None:
        """Rejects a whole push-pull if its members have no protocol version in common with ours (gossip-wire sections 8 and 16.5). For each
        combination of versions and state, one row is enough."""
        living = [(row.state, Versions.parse(row.versions)) for row in rows if row.state in _LIVING]
        alive = {versions for state, versions in living if state is RowState.ALIVE}
        local = set(self._living_versions)
        check_compatible(alive | local, local.union(versions for _, versions in living))

    def check_admitted(self, row: Row) -> None:
        """Rejects a push-pull that would merge our pool with a pool that has this member."""
        if row.state in _LIVING:
            self._check_admitted(row.name, Address(row.ip, row.port), row.meta)

    def other_pool(self, row: Row) -> str:
        """Returns which port to join instead if this member belongs to the other pool (LAN or WAN), or else an empty string."""
        return self._in_pool(row.name, Address(row.ip, row.port), row.meta)

    def on_row(self, row: Row, now: float) -> None:
        """Applies one row of a push-pull. A member that is dead there only becomes suspect here, so that the view of one peer alone never
        declares a member dead."""
        match row.state:
            case RowState.ALIVE:
                self.on_alive(
                    Alive(incarnation=row.incarnation, node=row.name, ip=row.ip, port=row.port, meta=row.meta, versions=row.versions),
                    now,
                )
                if row.name == self._name and (claimant := NamedAddress(row.name, Address(row.ip, row.port))) in self._claims:
                    self._displacing_claimants.add(claimant)
            case RowState.LEFT:
                self.on_dead(Dead(incarnation=row.incarnation, node=row.name, accuser=row.name), now)
            case RowState.DEAD | RowState.SUSPECT:
                self.on_suspect(Suspect(incarnation=row.incarnation, node=row.name, accuser=self._name), now)
            case _:
                assert_never(row.state)

    # Actions of this member

    def accuse(self, name: str, now: float) -> None:
        """Suspects a member after a failed probe."""
        if (known := self._nodes.get(name)) is not None:
            self.on_suspect(Suspect(incarnation=known.incarnation, node=name, accuser=self._name), now)

    def expire(self, now: float) -> None:
        """Declares members dead whose suspicion has timed out. The broadcast is only a suspect message, not a dead message: if this member
        was partitioned, the suspect has had no chance to refute."""
        if now < self._earliest_expiry:
            return
        for name in [name for name, suspicion in self._suspicions.items() if suspicion.deadline <= now]:
            self.declare_dead(name, now)
        self._earliest_expiry = min((suspicion.deadline for suspicion in self._suspicions.values()), default=math.inf)

    def declare_dead(self, name: str, now: float) -> None:
        """Declares a member dead if it is suspected."""
        if name in self._suspicions:
            self._becomes_gone(NodeState.DEAD, Suspect(incarnation=self._nodes[name].incarnation, node=name, accuser=self._name), now)

    def set_meta(self, meta: bytes) -> None:
        """Sets and broadcasts this member's meta. Has no effect after ``leave``: the alive message would bring this member back, and the
        others would then see it fail."""
        if self.is_leaving:
            return
        changed = self.local.meta != meta
        self._renew(self.local.incarnation + 1, meta)
        self._events.append(NodeUpdated(self.local, meta_changed=changed))

    def leave(self, now: float) -> int:
        """Broadcasts that this member has left, and stops refuting. Returns the number of the broadcast."""
        self.is_leaving = True
        message = Dead(incarnation=self.local.incarnation, node=self._name, accuser=self._name)
        self._store(replace(self.local, state=NodeState.LEFT, changed_at=now))
        self._events.append(NodeGone(self.local, self._name))
        return self._broadcasts.add(encode_message(message), self._name)

    def start_round(self, now: float) -> None:
        """Starts a new probe round after all members were probed: removes members that are long gone, and shuffles (SWIM section 4.3)."""
        horizon = now - self._timing.gossip_to_the_dead_s
        gone = [node for node in self._nodes.values() if node.state.is_gone and node.changed_at < horizon and node.name != self._name]
        for node in gone:
            self._drop(node)
        if gone:
            self._ring = [name for name in self._ring if name in self._nodes]
        self._rng.shuffle(self._ring)

    def forget(self, name: str) -> None:
        """Removes a member that is gone. Has no effect on an unknown or living member."""
        if (node := self._nodes.get(name)) is not None and node.state.is_gone and name != self._name:
            self._drop(node)
            self._ring.remove(name)

    def rows(self) -> Collection[bytes]:
        """Returns all members as encoded rows, for a push-pull."""
        return self._rows.keys()

    # Claims

    def retry_claim(self, claimant: NamedAddress, now: float) -> None:
        """Gives a claimant the name if the rules permit it now."""
        claim, known = self._claims.get(claimant), self._nodes.get(claimant.name)
        if claim is None or claimant.name == self._name:
            return
        if self._may_move(known, claim, now) if known is not None else len(self._nodes) < limits.MEMBERS:
            self.on_alive(claim, now)

    def grant_claim(self, claimant: NamedAddress, now: float) -> None:
        """Gives a claimant the name unconditionally. The member that had the name becomes a claimant."""
        claim, known = self._claims[claimant], self._nodes[claimant.name]
        self._replace(known, claimant.address, claim, Versions.parse(claim.versions), now)
        self._record_claim(NamedAddress(known.name, known.address), alive_message(known))

    def declare_previous_run_dead(self, claimant: NamedAddress) -> None:
        """Broadcasts that an earlier run of this member, at another address, is dead. It is not broadcast as a leave, because that would
        remove the node from the catalog."""
        if (claim := self._claims.get(claimant)) is not None:
            self._broadcasts.add(encode_message(Dead(incarnation=claim.incarnation, node=self._name, accuser=str(self.local.address))))
            self.drop_claim(claimant)

    def drop_claim(self, claimant: NamedAddress) -> None:
        self._claims.pop(claimant, None)
        self._displacing_claimants.discard(claimant)

    def _record_claim(self, claimant: NamedAddress, message: Alive) -> None:
        former = self._claims.get(claimant)
        if former.incarnation <= message.incarnation if former is not None else len(self._claims) < CLAIMS_MAX:
            self._claims[claimant] = message

    def _may_mean_claimant(self, known: Node, message: Dead) -> bool:
        """Whether a dead message may refer to a claimant instead of the known member; the message has no address. It then counts only as a
        suspicion, which a living member refutes."""
        incarnations = [claim.incarnation for claimant, claim in self._claims.items() if claimant.name == known.name]
        is_claimant_leaving = message.accuser == message.node and message.incarnation in incarnations
        return is_claimant_leaving or (bool(incarnations) and message.incarnation > known.incarnation)

    # Rules

    def _validate_alive(self, message: Alive, address: Address) -> Versions:
        self._check_incarnation(message.incarnation)
        if not message.node:
            raise WireError(Reason.BAD_NAME, "empty")
        if not address.is_usable:
            raise WireError(Reason.BAD_ADDRESS)
        if len(message.meta) > limits.FOREIGN_META_BYTES:
            raise WireError(Reason.OVERSIZED, "meta")
        versions = Versions.parse(message.versions)
        if other_pool := self._in_pool(message.node, address, message.meta):
            raise WireError(Reason.NOT_ADMITTED, other_pool)
        if message.node != self._name:
            self._check_admitted(message.node, address, message.meta)
        return versions

    def _check_admitted(self, name: str, address: Address, meta: bytes) -> None:
        if name != self._name and (why_not := self._admit(name, address, meta)):
            raise WireError(Reason.NOT_ADMITTED, why_not)

    @staticmethod
    def _check_incarnation(incarnation: int) -> None:
        """Rejects the highest incarnation: it leaves no room for a refutation. No correct member reaches it, and a forged message with it
        would silence its victim."""
        if incarnation >= _INCARNATION_MAX:
            raise WireError(Reason.BAD_INCARNATION)

    def _may_move(self, known: Node, message: Alive, now: float) -> bool:
        """Whether this member's name may return from another address. After a failure it must wait for ``dead_node_reclaim_s``, unless it
        is the same node with a higher incarnation, such as a server in a restarted container. memberlist does not have this exception."""
        if known.state is not NodeState.DEAD:
            return known.state is NodeState.LEFT
        reclaim_s = self._timing.dead_node_reclaim_s
        if 0 < reclaim_s < now - known.changed_at:
            return True
        return message.incarnation > known.incarnation and self._same_node(known.meta, message.meta)

    def _on_alive_about_us(self, message: Alive, local: Node) -> None:
        if message.incarnation < local.incarnation:
            return
        same = message.meta == local.meta and message.versions == bytes(local.versions)
        if message.incarnation > local.incarnation or not same:
            self._refute(message.incarnation)

    def _refute(self, accused_incarnation: int) -> None:
        self._renew(max(self.local.incarnation, accused_incarnation) + 1, self.local.meta)
        self._awareness.adjust(1)
        self._events.append(Refuted(self.local.incarnation))
        self._events.append(NodeUpdated(self.local, meta_changed=False))

    def _renew(self, incarnation: int, meta: bytes) -> None:
        local = replace(self.local, incarnation=min(incarnation, _INCARNATION_MAX), meta=meta)  # peers cannot decode more than 32 bits
        self._store(local)
        self._broadcast_alive(local)

    def _replace(self, known: Node, address: Address, message: Alive, versions: Versions, now: float) -> None:
        changed_at = known.changed_at if known.state is NodeState.ALIVE else now
        updated = Node(known.name, address, message.meta, versions, message.incarnation, NodeState.ALIVE, changed_at)
        # A member that has not heard of the death at the old address would refuse the new address. After such a move, the alive message
        # therefore does not supersede the queued broadcast of that death.
        self._becomes_alive(updated, message, supersedes=address == known.address or message.incarnation <= known.incarnation)
        if known.state.is_gone:
            self._events.append(NodeJoined(updated))
        else:
            self._events.append(NodeUpdated(updated, meta_changed=updated.meta != known.meta))

    def _becomes_alive(self, node: Node, message: Alive, *, supersedes: bool = True) -> None:
        if self._claims:
            self.drop_claim(NamedAddress(node.name, node.address))
        self._suspicions.pop(node.name, None)
        self._store(node)
        self._broadcasts.add(encode_message(message), node.name if supersedes else None)

    def _becomes_gone(self, state: NodeState, message: Dead | Suspect, now: float) -> None:
        self._suspicions.pop(message.node, None)
        self._broadcasts.add(encode_message(message), message.node)
        gone = replace(self._nodes[message.node], incarnation=message.incarnation, state=state, changed_at=now)
        self._store(gone)
        self._events.append(NodeGone(gone, message.accuser))

    def _broadcast_alive(self, node: Node) -> None:
        self._broadcasts.add(encode_message(alive_message(node)), node.name)

    # Records

    def _store(self, node: Node) -> None:
        """Stores a member. Every change goes through here, so that its row is encoded once, not for each push-pull."""
        if (former := self._nodes.get(node.name)) is not None:
            self._uncount(former)
        self._nodes[node.name] = node
        self._rows[_row(node)] = node.state
        if not node.state.is_gone:
            self._living_versions[node.versions] += 1

    def _drop(self, node: Node) -> None:
        self._uncount(node)
        del self._nodes[node.name]

    def _uncount(self, node: Node) -> None:
        del self._rows[_row(node)]
        if not node.state.is_gone:
            self._living_versions[node.versions] -= 1
            if not self._living_versions[node.versions]:
                del self._living_versions[node.versions]


def alive_message(node: Node) -> Alive:
    """The message with which a member says that it is alive."""
    ip, port = node.address
    return Alive(incarnation=node.incarnation, node=node.name, ip=ip, port=port, meta=node.meta, versions=bytes(node.versions))


def _row(node: Node) -> bytes:
    return encode_row(
        Row(
            name=node.name,
            ip=node.address.ip,
            port=node.address.port,
            meta=node.meta,
            incarnation=node.incarnation,
            state=RowState(node.state),
            versions=bytes(node.versions),
        )
    )
