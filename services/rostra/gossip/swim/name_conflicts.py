"""Detects name conflicts in a gossip pool: two running processes that stand for the same node (docs/design/gossip.md#name-conflicts).

A *claim* is an alive message that uses a member's name from another address. Either the member has moved, or there is a second process. The
*holder* is the member that has the name, and the *rival* is the process that claims it.

Both addresses are pinged in rounds. A ping carries the name, so only a process with this name responds, whatever its version. If both
respond, there is a conflict, which the public API calls a *namesake*. A rival that responds gets the name as soon as the holder has left,
or has been dead for long enough (``Membership.retry_claim``). It need not send another alive message.

A *duplicate* is a member with this member's node ID, or with the same name in different letter case. It is pinged in the same way: to the
catalog, it is the same node.
"""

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

_CONFIRM_ROUNDS: Final = 3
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


class _RivalState(Struct):
    """The ping counts for one rival and its holder. The rival's pings use ``sequence``, and the holder's use the next number."""

    sequence: int
    rounds: int = 0
    responses: int = 0
    last_response_round: int = 0
    holder_responses: int = 0
    holder_last_response_round: int = 0
    reported: Namesake | None = None
    """The conflict that was last reported as an event; None if there is none."""

    @property
    def is_alive(self) -> bool:
        return self.responses > 0 and self.rounds - self.last_response_round < _SILENT_ROUNDS


class NameConflictDetector:
    """Watches the claims of ``membership``. ``servers`` returns the addresses of the living servers. The caller takes the events after
    each ``tick``."""

    def __init__(self, membership: Membership, interval_s: float, servers: Callable[[], Iterable[Address]]) -> None:
        self._membership = membership
        self._interval_s = interval_s
        self._servers = servers
        self._duplicates: set[NamedAddress] = set()
        """Members that have another name in the pool, but would be this node in the catalog."""
        self._rival_states: dict[NamedAddress, _RivalState] = {}
        self._by_sequence: dict[int, NamedAddress] = {}
        self._numbers = itertools.count(0, 2)
        self._round_at = 0.0
        self._events: list[Namesake] = []

    @property
    def deadline(self) -> float:
        return self._round_at if self._rival_states or self._duplicates or self._membership.claims else math.inf

    def take_events(self) -> list[Namesake]:
        events, self._events = self._events, []
        return events

    def on_joined(self, node: Node) -> None:
        """Starts to watch a member that has another name in the pool, but would be this node in the catalog."""
        if len(self._duplicates) < CLAIMS_MAX and self._is_duplicate(node):
            self._duplicates.add(NamedAddress(node.name, node.address))

    def _is_duplicate(self, node: Node) -> bool:
        local = self._membership.local
        if node.name == local.name:
            return False
        own_id, its_id = decode_tags(local.meta).get("id"), decode_tags(node.meta).get("id")
        return bool(own_id and its_id) and (own_id == its_id or node.name.lower() == local.name.lower())

    def on_ack(self, ack: Ack, now: float) -> bool:
        """Records an ack. Returns whether it is the response to one of this module's pings."""
        # A rival's sequence number is even and its holder's is the next one, so clearing the lowest bit finds both.
        rival = self._by_sequence.get(ack.sequence & ~1)
        if rival is None:
            return False
        state = self._rival_states[rival]
        if ack.sequence == state.sequence:
            state.responses, state.last_response_round = state.responses + 1, state.rounds
            self._membership.retry_claim(rival, now)
            if rival in self._membership.claims and self._was_renamed(rival.name):
                self._membership.grant_claim(rival, now)
        else:
            state.holder_responses, state.holder_last_response_round = state.holder_responses + 1, state.rounds
        return True

    def on_ping(self, ping: Ping) -> bool:
        """Returns whether this member has sent the ping itself.

        In that case its machine still has the address of an earlier run, and this process responds to the probes for that run. The earlier
        run would never be seen to fail, so it is declared dead here.
        """
        rival = self._by_sequence.get(ping.sequence)
        if rival is None or Address(ping.source_ip, ping.source_port) != self._membership.local.address:
            return False
        self._membership.declare_previous_run_dead(rival)
        return True

    def prefer(self, name: str, node_id: str, host: str, now: float) -> None:
        """Gives ``name`` to a living rival with this node ID. If the holder has that ID too, one of the two runs on a
        copy of the other's data directory, and the one at ``host`` gets it."""
        holder = self._membership.nodes.get(name)
        if holder is None or name == self._membership.local.name:
            return
        has_id = decode_tags(holder.meta).get("id") == node_id
        for rival, claim in self._membership.claims.items():
            state = self._rival_states.get(rival)
            is_better = not has_id or rival.address.host == host != holder.address.host
            if rival.name == name and is_better and state is not None and state.is_alive and decode_tags(claim.meta).get("id") == node_id:
                self._membership.grant_claim(rival, now)
                return

    def tick(self, now: float) -> list[Send]:
        """Runs a round if one is due."""
        if now < self.deadline:
            return []
        self._round_at = now + self._interval_s
        membership = self._membership
        for rival, state in self._rival_states.items():
            if state.rounds - state.last_response_round >= 2 * _SILENT_ROUNDS or self._should_leave_to_servers(rival, state):
                membership.drop_claim(rival)
        self._duplicates = {
            each for each in self._duplicates if self._living(each.name) == each and self._is_duplicate(membership.nodes[each.name])
        }
        rivals = dict.fromkeys((*membership.claims, *sorted(self._duplicates)))
        for rival in [each for each in self._rival_states if each not in rivals]:
            state = self._rival_states.pop(rival)
            del self._by_sequence[state.sequence]
            self._report_change(state, None)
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

    def _should_leave_to_servers(self, rival: NamedAddress, state: _RivalState) -> bool:
        """Whether this member is a client that has watched another member's conflict for long enough. Only servers keep watching, because
        otherwise all members would eventually ping the rival."""
        local = self._membership.local
        is_long = state.reported is not None and state.rounds > 4 * _SILENT_ROUNDS and state.reported.holder.name != local.name
        return is_long and local.address not in self._servers()

    def _round(self, rival: NamedAddress) -> list[Send]:
        local = self._membership.local
        state = self._rival_states.get(rival)
        if state is None:
            state = self._rival_states[rival] = _RivalState(_FIRST_SEQUENCE + next(self._numbers) % _FIRST_SEQUENCE)
            self._by_sequence[state.sequence] = rival
        is_own = rival.name == local.name or rival in self._duplicates
        holder = self._living(local.name if is_own else rival.name)
        if not state.is_alive:
            state.responses = state.holder_responses = 0
        holder_lives = is_own or (
            state.holder_responses >= _CONFIRM_ROUNDS and state.rounds - state.holder_last_response_round < _SILENT_ROUNDS
        )
        found = Namesake(holder, rival, lasts=True) if holder and holder_lives and state.responses >= _CONFIRM_ROUNDS else None
        sends = [self._ping(rival, state.sequence)]
        if holder is not None and not is_own:
            sends.append(self._ping(holder, state.sequence + 1))
            if found is not None and state.reported is None:  # in case the claimant does not detect the conflict itself
                sends += self._forward_claim(self._membership.claims[rival], holder.address)
            # Rival and holder may be one process with two addresses. When it receives this claim, it pings the other address and so detects
            # that (``on_ping``).
            if found is not None and state.rounds % _SILENT_ROUNDS == 0:
                sends.append(Send(rival.address, (alive_message(self._membership.nodes[rival.name]),)))
        if rival.name == local.name and state.rounds % _SILENT_ROUNDS == 0 and not self._membership.is_leaving:
            sends += self._forward_claim(alive_message(local), rival.address)
        self._report_change(state, found)
        state.rounds += 1
        return sends

    def _forward_claim(self, claim: Alive, other: Address) -> list[Send]:
        """Sends a claim to the other process and to the servers. A refused claim is not gossiped on, so in a large pool they would not hear
        of it."""
        return [Send(address, (claim,)) for address in (other, *self._servers()) if address != self._membership.local.address]

    def _living(self, name: str) -> NamedAddress | None:
        node = self._membership.nodes.get(name)
        return None if node is None or node.state.is_gone else NamedAddress(name, node.address)

    def _report_change(self, state: _RivalState, found: Namesake | None) -> None:
        if found != state.reported:
            if state.reported is not None:
                self._events.append(Namesake(state.reported.holder, state.reported.rival, lasts=False))
            if found is not None:
                self._events.append(found)
            state.reported = found

    def _ping(self, target: NamedAddress, sequence: int) -> Send:
        local = self._membership.local
        ping = Ping(sequence=sequence, node=target.name, source_ip=local.address.ip, source_port=local.address.port, source_node=local.name)
        return Send(target.address, (ping,))
