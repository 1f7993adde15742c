"""Detects name conflicts in a gossip pool: two running processes that stand for the same node (docs/design/gossip.md#name-conflicts).

A *claim* is an alive message that uses a member's name from another address. Either the member has moved, or there is a second process. The
*holder* is the member that has the name, and the *rival* is the process that claims it.

Both addresses are pinged in rounds. A ping carries the name, so only a process with this name responds, whatever its version. If both
respond, there is a conflict, which the public API calls a *namesake*. A rival that responds gets the name as soon as ``membership`` permits
it, without another message.

A member with this member's node ID, or with its name in another case, is pinged in the same way: to the catalog, it is the same node.
"""

from __future__ import annotations

import itertools
import math
from collections.abc import Callable, Iterable
from typing import Final

from msgspec import Struct

from rostra.gossip.swim.membership import CLAIMS_MAX, Membership, NamedAddress, Node, NodeState, alive_message
from rostra.gossip.swim.probe import Send
from rostra.gossip.wire.address import Address
from rostra.gossip.wire.messages import Ack, Alive, Ping
from rostra.gossip.wire.tags import decode_tags, same_id

_SURE_ROUNDS: Final = 3
"""Both processes must respond in this many rounds. A process that has just been replaced may still respond once."""
_SILENT_ROUNDS: Final = 5
"""A process that misses this many rounds no longer counts as living. After twice as many, its claim is forgotten."""
_FIRST_SEQUENCE: Final = 2**31
"""The first sequence number of these pings. It avoids those of the failure detector, which counts from 0, once a second."""


class Namesake(Struct, frozen=True):
    """A name conflict: ``holder`` and ``rival`` are both running and stand for one node. If ``lasts`` is False, the conflict is over."""

    holder: NamedAddress
    rival: NamedAddress
    lasts: bool


class _Watch(Struct):
    """The ping counts for one rival and its holder. The rival's pings use ``sequence``, and the holder's use the next number."""

    sequence: int
    rounds: int = 0
    responses: int = 0
    last_response_round: int = 0
    holder_responses: int = 0
    holder_last_response_round: int = 0
    reported: Namesake | None = None

    @property
    def lives(self) -> bool:
        return self.responses > 0 and self.rounds - self.last_response_round < _SILENT_ROUNDS


class Namesakes:
    """Watches the claims of ``membership``. ``servers`` returns the addresses of the living servers. The caller takes the events after
    each ``tick``."""

    def __init__(self, membership: Membership, interval_s: float, servers: Callable[[], Iterable[Address]]) -> None:
        self._membership = membership
        self._interval_s = interval_s
        self._servers = servers
        self._relatives: set[NamedAddress] = set()
        """Members that have another name in the pool, but would be this node in the catalog."""
        self._watches: dict[NamedAddress, _Watch] = {}
        self._by_sequence: dict[int, NamedAddress] = {}
        self._numbers = itertools.count(0, 2)
        self._round_at = 0.0
        self._events: list[Namesake] = []

    @property
    def deadline(self) -> float:
        return self._round_at if self._watches or self._relatives or self._membership.claims else math.inf

    def take_events(self) -> list[Namesake]:
        events, self._events = self._events, []
        return events

    def on_joined(self, node: Node) -> None:
        """Starts to watch a member that has another name in the pool, but would be this node in the catalog."""
        if len(self._relatives) < CLAIMS_MAX and self._is_relative(node):
            self._relatives.add(NamedAddress(node.name, node.address))

    def _is_relative(self, node: Node) -> bool:
        local = self._membership.local
        if node.name == local.name:
            return False
        own_id, its_id = decode_tags(local.meta).get("id"), decode_tags(node.meta).get("id")
        return bool(own_id and its_id) and (own_id == its_id or node.name.lower() == local.name.lower())

    def on_ack(self, ack: Ack, now: float) -> bool:
        """Records an ack. Returns whether it is the response to one of this module's pings."""
        rival = self._by_sequence.get(ack.sequence & ~1)
        if rival is None:
            return False
        watch = self._watches[rival]
        if ack.sequence == watch.sequence:
            watch.responses, watch.last_response_round = watch.responses + 1, watch.rounds
            self._membership.reconsider(rival, now)
            if rival in self._membership.claims and self._was_renamed(rival.name):
                self._membership.grant(rival, now)
        else:
            watch.holder_responses, watch.holder_last_response_round = watch.holder_responses + 1, watch.rounds
        return True

    def on_ping(self, ping: Ping) -> bool:
        """Returns whether this member has sent the ping itself.

        In that case its machine still has the address of an earlier run, and this process responds to the probes for that run. The earlier
        run would never be seen to fail, so it is declared dead here.
        """
        rival = self._by_sequence.get(ping.sequence)
        if rival is None or Address(ping.source_ip, ping.source_port) != self._membership.local.address:
            return False
        self._membership.disown(rival)
        return True

    def prefer(self, name: str, node_id: str, host: str, now: float) -> None:
        """Gives the name to a living claimant with this node ID. If the member that has the name has that ID too, one of the two runs on a
        copy of the other's data directory, and the one at ``host`` gets it."""
        holder = self._membership.nodes.get(name)
        if holder is None or name == self._membership.local.name:
            return
        has_id = decode_tags(holder.meta).get("id") == node_id
        for rival, claim in self._membership.claims.items():
            watch = self._watches.get(rival)
            is_better = not has_id or rival.address.host == host != holder.address.host
            if rival.name == name and is_better and watch is not None and watch.lives and decode_tags(claim.meta).get("id") == node_id:
                self._membership.grant(rival, now)
                return

    def tick(self, now: float) -> list[Send]:
        """Runs a round if one is due."""
        if now < self.deadline:
            return []
        self._round_at = now + self._interval_s
        membership = self._membership
        for rival, watch in self._watches.items():
            if watch.rounds - watch.last_response_round >= 2 * _SILENT_ROUNDS or self._leaves_to_servers(rival, watch):
                membership.drop_claim(rival)
        self._relatives = {
            each for each in self._relatives if self._living(each.name) == each and self._is_relative(membership.nodes[each.name])
        }
        rivals = dict.fromkeys((*membership.claims, *sorted(self._relatives)))
        for rival in [each for each in self._watches if each not in rivals]:
            watch = self._watches.pop(rival)
            del self._by_sequence[watch.sequence]
            self._report_change(watch, None)
        return [send for rival in rivals for send in self._round(rival)]

    def _was_renamed(self, name: str) -> bool:
        """Whether the member has failed, and its node ID is now used under another name. Its name then need not be reserved for its
        return."""
        membership = self._membership
        former = membership.nodes.get(name)
        if former is None or former.state is not NodeState.DEAD or not (node_id := decode_tags(former.meta).get("id", "").encode()):
            return False
        metas = [node.meta for node in membership.nodes.values() if node_id in node.meta and not node.state.is_gone]
        metas += [claim.meta for claim in membership.claims.values() if node_id in claim.meta and claim.node != name]
        return any(same_id(former.meta, meta) for meta in metas)

    def _leaves_to_servers(self, rival: NamedAddress, watch: _Watch) -> bool:
        """Whether this member is a client that has watched another member's conflict for long enough. Only servers keep watching, because
        otherwise all members would eventually ping the rival."""
        local = self._membership.local
        is_long = watch.reported is not None and watch.rounds > 4 * _SILENT_ROUNDS and watch.reported.holder.name != local.name
        return is_long and local.address not in self._servers()

    def _round(self, rival: NamedAddress) -> list[Send]:
        local = self._membership.local
        watch = self._watches.get(rival)
        if watch is None:
            watch = self._watches[rival] = _Watch(_FIRST_SEQUENCE + next(self._numbers) % _FIRST_SEQUENCE)
            self._by_sequence[watch.sequence] = rival
        is_own = rival.name == local.name or rival in self._relatives
        holder = self._living(local.name if is_own else rival.name)
        if not watch.lives:
            watch.responses = watch.holder_responses = 0
        holder_lives = is_own or (
            watch.holder_responses >= _SURE_ROUNDS and watch.rounds - watch.holder_last_response_round < _SILENT_ROUNDS
        )
        found = Namesake(holder, rival, lasts=True) if holder and holder_lives and watch.responses >= _SURE_ROUNDS else None
        sends = [self._ping(rival, watch.sequence)]
        if holder is not None and not is_own:
            sends.append(self._ping(holder, watch.sequence + 1))
            if found is not None and watch.reported is None:  # for a claimant of an older version
                sends += self._spread(self._membership.claims[rival], holder.address)
            if found is not None and watch.rounds % _SILENT_ROUNDS == 0:  # both may be one process, see ``on_ping``
                sends.append(Send(rival.address, (alive_message(self._membership.nodes[rival.name]),)))
        if rival.name == local.name and watch.rounds % _SILENT_ROUNDS == 0 and not self._membership.is_leaving:
            sends += self._spread(alive_message(local), rival.address)
        self._report_change(watch, found)
        watch.rounds += 1
        return sends

    def _spread(self, claim: Alive, other: Address) -> list[Send]:
        """Sends a claim to the other process and to the servers. A refused claim is not gossiped on, so in a large pool they would not hear
        of it."""
        return [Send(address, (claim,)) for address in (other, *self._servers()) if address != self._membership.local.address]

    def _living(self, name: str) -> NamedAddress | None:
        node = self._membership.nodes.get(name)
        return None if node is None or node.state.is_gone else NamedAddress(name, node.address)

    def _report_change(self, watch: _Watch, found: Namesake | None) -> None:
        if found != watch.reported:
            if watch.reported is not None:
                self._events.append(Namesake(watch.reported.holder, watch.reported.rival, lasts=False))
            if found is not None:
                self._events.append(found)
            watch.reported = found

    def _ping(self, target: NamedAddress, sequence: int) -> Send:
        local = self._membership.local
        ping = Ping(sequence=sequence, node=target.name, source_ip=local.address.ip, source_port=local.address.port, source_node=local.name)
        return Send(target.address, (ping,))
