"""Serf's layer of one gossip member: applies Serf messages to the members, user events and queries (docs/design/gossip-wire.md, section
12).

It is built on memberlist's layer, which is the SWIM failure detector. An *intent* announces that a member joins or leaves. A *push-pull* is
an exchange of the full state with one other member.

It has two outputs to other members: broadcasts, which it adds to ``queues``, and messages for one member, from ``take_direct_messages``.

``ltime`` is a Lamport time, and ``witness`` advances a Lamport clock past a time that was seen. With ``votes_on_names``, a second process
that claims this member's name starts a vote of the pool.
"""

import random
from collections import Counter
from collections.abc import Mapping
from typing import Final, assert_never

from msgspec import Struct

from rostra.common.model.members import MemberChange
from rostra.errors import BadRequest
from rostra.gossip.serf.conflict import NameVote
from rostra.gossip.serf.events import UserEvents
from rostra.gossip.serf.key_queries import KEY_QUERIES
from rostra.gossip.serf.lamport import LAST_TIME
from rostra.gossip.serf.members import SerfMembers
from rostra.gossip.serf.queries import (
    Queries,
    QueryEvent,
    QueryKey,
    QueryRequest,
    QueryResponded,
    default_timeout_s,
)
from rostra.gossip.serf.query_responses import CONFLICT_QUERY, DirectMessage, KeyChangeRequested, KeysChanged, QueryResponder
from rostra.gossip.swim.dissemination import SerfQueues
from rostra.gossip.swim.membership import (
    Membership,
    NameClaimed,
    NodeEvent,
    NodeGone,
    NodeJoined,
    NodeState,
    NodeSuspected,
    NodeUpdated,
    Refuted,
)
from rostra.gossip.swim.timing import Timing
from rostra.gossip.wire.address import Address
from rostra.gossip.wire.errors import Reason, WireError
from rostra.gossip.wire.keyring import Keyring
from rostra.gossip.wire.messages import User, encode_message
from rostra.gossip.wire.serf_messages import (
    JoinIntent,
    LeaveIntent,
    PastEvents,
    Query,
    QueryFlag,
    QueryResponse,
    Relay,
    SerfState,
    UserEvent,
    decode_serf,
    encode_serf,
    encode_serf_state,
)
from rostra.gossip.wire.work_queue import GROUP, CooperativeTask

USER_EVENT_BYTES: Final = 512
"""Name and payload of a user event together: Serf's and Consul's limit."""


class NameLost(Struct, frozen=True):
    """Another process uses this member's name, and the pool voted for it: this process must stop."""

    votes: int
    responses: int


type SerfEvent = MemberChange | UserEvent | QueryEvent | KeyChangeRequested | KeysChanged | NameLost | NodeSuspected | Refuted | NameClaimed


class SerfLayer:
    """Inputs are messages, events of memberlist's layer, commands and time. Outputs are events, broadcasts and direct messages."""

    def __init__(
        self,
        membership: Membership,
        queues: SerfQueues,
        keyring: Keyring | None,
        timing: Timing,
        rng: random.Random,
        *,
        votes_on_names: bool,
        stores_keys: bool = False,
    ) -> None:
        self._membership = membership
        self._queues = queues
        self._keyring = keyring
        self._timing = timing
        self._name = membership.local.name
        self._votes_on_names = votes_on_names
        self._vote: NameVote | None = None
        self._events: list[SerfEvent] = []
        self._direct: list[DirectMessage] = []
        self.members = SerfMembers(self._name, timing, rng)
        self._responder = QueryResponder(membership, self.members, keyring, stores_keys=stores_keys)
        self.events = UserEvents()
        self.queries = Queries(rng)

    @property
    def deadline(self) -> float:
        return self.queries.deadline

    def take_events(self) -> list[SerfEvent]:
        events, self._events = self._events, []
        return events

    def take_direct_messages(self) -> list[DirectMessage]:
        direct, self._direct = self._direct + self._responder.take_direct_messages(), []
        return direct

    def restore_clocks(self, member_time: int, event_time: int, query_time: int) -> None:
        """Restores the clocks of the last run, so that its events are not delivered again, its queries are not handled again, and its
        intents are not repeated."""
        self.members.clock.witness(member_time)
        # These are the next unused times. A clock ahead of the pool would make the next run ignore new events and queries.
        self.events.clock.witness(event_time - 1)
        self.events.ignore_before(event_time)
        self.queries.clock.witness(query_time - 1)
        self.queries.ignore_before(query_time)

    # Events of memberlist's layer

    def on_node_event(self, event: NodeEvent, now: float) -> None:
        match event:
            case NodeJoined(node=node):
                self.members.on_joined(node, now)
            case NodeUpdated(node=node, meta_changed=meta_changed):
                self.members.on_updated(node, notify=meta_changed)
            case NodeGone(node=node):
                self.members.on_gone(node, now)
            case NodeSuspected() | Refuted():
                self._events.append(event)
            case NameClaimed(node=node):
                self._events.append(event)
                if node.name == self._name and self._votes_on_names and self._vote is None and self.queries.has_room:
                    key = self.send_query(QueryRequest(CONFLICT_QUERY, self._name.encode()), now)
                    self._vote = NameVote(key, self._membership.local.address)
            case _:
                assert_never(event)
        self._events += self.members.take_changes()

    # Messages

    def on_message(self, payload: bytes, now: float) -> None:
        match decode_serf(payload):
            case JoinIntent() | LeaveIntent() as intent:
                if self._on_intent(intent, now):
                    self._broadcast_intent(payload)
            case UserEvent() as event:
                self._on_user_event(event, payload)
            case Query() as query:
                self._on_query(query, payload)
            case QueryResponse() as response:
                self._on_response(response)
            case Relay() as relay:
                self._on_relay(relay)
        self._events += self.members.take_changes()

    def state(self) -> bytes:
        """Returns Serf's part of a push-pull, encoded."""
        state = SerfState(
            ltime=self.members.clock.time,
            status_ltimes={},
            left_members=self.members.left_members(),
            event_ltime=self.events.clock.time,
            events=self.events.past(),
            query_ltime=self.queries.clock.time,
        )
        return encode_serf_state(state, self.members.encoded_status_ltimes)

    def merge(self, state: SerfState, refused: Counter[Reason], *, ignore_old_events: bool) -> CooperativeTask[None]:
        """Applies Serf's part of a push-pull. Nothing is broadcast: push-pulls spread this state themselves. It runs in slices: each
        ``yield`` reports the work done, and receives the current time."""
        now = yield 0
        self.members.clock.witness(state.ltime - 1)
        self.events.clock.witness(state.event_ltime - 1)
        self.queries.clock.witness(state.query_ltime - 1)
        left = set(state.left_members)
        for number, (name, ltime) in enumerate(state.status_ltimes.items(), 1):
            if name in left:
                # A push-pull has the Lamport time of the last applied intent, not that of the leave itself. So a leave that is new here is
                # given that time plus one, or it would be dropped as old. A leave that is known here keeps its time: if each push-pull
                # raised it, the member could not return.
                later = 0 if self.members.is_leaving_or_left(name) else 1
                self._on_intent(LeaveIntent(ltime=min(ltime + later, LAST_TIME), node=name), now)
            elif self.members.status_ltime(name) < ltime:
                self._on_intent(JoinIntent(ltime=ltime, node=name), now)
            if number % GROUP == 0:
                self._events += self.members.take_changes()
                now = yield GROUP
        self._events += self.members.take_changes()
        if ignore_old_events:
            self.events.ignore_before(state.event_ltime)
        for past in filter(None, state.events):
            for start in range(0, len(past.events), GROUP):
                group = past.events[start : start + GROUP]
                self._events += self.events.receive_past(PastEvents(past.ltime, group), refused)
                yield len(group)

    def _on_intent(self, intent: JoinIntent | LeaveIntent, now: float) -> bool:
        """Applies an intent. Returns True if it is new and must be rebroadcast."""
        if self.members.must_refute(intent):
            self.members.clock.witness(intent.ltime)
            if not self._membership.is_displaced:  # otherwise the intent belongs to another process with this name
                self.announce_join(now)
            return False
        if isinstance(intent, JoinIntent):
            return self.members.on_join_intent(intent, now)
        return self.members.on_leave_intent(intent, now)

    def _on_user_event(self, event: UserEvent, payload: bytes) -> None:
        if self.events.receive(event):
            self._events.append(event)
            self._queues.events.add(encode_message(User(payload=payload)))

    # Queries

    def _on_query(self, query: Query, payload: bytes) -> None:
        if not self.queries.receive(query):
            return
        # A private keyring is managed by the servers, so key queries are neither handled nor passed on.
        if query.name in KEY_QUERIES and self._keyring is not None and self._keyring.is_private:
            return
        if not query.flags & QueryFlag.NO_BROADCAST:
            self._queues.queries.add(encode_message(User(payload=payload)))
        self._events += self._responder.on_query(query)

    def finish_key_change(self, change: KeyChangeRequested, error: str) -> None:
        self._events += self._responder.finish_key_change(change, error)

    def _on_response(self, response: QueryResponse) -> None:
        if self.members.member(response.responder) is None:
            raise WireError(Reason.NOT_FOR_US, "response from an unknown member")
        if (event := self.queries.on_response(response)) is None:
            return
        if self._vote is not None and event.key == self._vote.key:
            if isinstance(event, QueryResponded):
                self._vote.count(event.payload)
            return
        self._events.append(event)

    def _on_relay(self, relay: Relay) -> None:
        """Passes a relayed response on, but only to a known member at its known address, so that this member cannot be used to send packets
        to other hosts. Serf before 0.9 does not name the member."""
        destination = Address(relay.ip, relay.port)
        if not self.members.is_at(destination, relay.node):
            raise WireError(Reason.BAD_ADDRESS, "relay")
        self._direct.append(DirectMessage(destination, relay.message))

    # Commands

    def send_query(self, request: QueryRequest, now: float) -> QueryKey:
        default_s = default_timeout_s(self._timing.gossip_interval_s, self._timing.query_timeout_mult, self.members.alive_count)
        query = self.queries.create(request, self._membership.local.address, self._name, request.timeout_s or default_s, now)
        payload = encode_serf(query)
        if request.only:
            self.queries.clock.witness(query.ltime)
            self._direct += [DirectMessage(address, payload) for address in map(self.members.address, request.only) if address is not None]
        else:
            self._on_query(query, payload)
        return query.ltime, query.query_id

    def user_event(self, name: str, payload: bytes, *, coalesce: bool) -> None:
        if len(name.encode()) + len(payload) > USER_EVENT_BYTES:
            raise BadRequest(f"user event name and payload together exceed the limit of {USER_EVENT_BYTES} bytes", field="payload")
        event = self.events.create(name, payload, coalesce=coalesce)
        self._on_user_event(event, encode_serf(event))

    def announce_join(self, now: float) -> None:
        """Broadcasts a join intent. Its Lamport time skips one value, because members that learned of this member's last leave from a
        push-pull recorded that leave one time later. Serf would otherwise show this member as leaving forever. A member that is leaving
        sends none."""
        if self.members.is_leaving:
            return
        intent = JoinIntent(ltime=self.members.clock.increment(), node=self._name)
        self.members.on_join_intent(intent, now)
        self._broadcast_intent(encode_serf(intent))

    def announce_leave(self, name: str, now: float, *, prune: bool = False) -> int:
        """Broadcasts that a member leaves. Returns the number of the broadcast in the queue of intents."""
        intent = LeaveIntent(ltime=self.members.clock.time, node=name, prune=prune)
        self.members.clock.increment()
        self.members.on_leave_intent(intent, now)
        self._events += self.members.take_changes()
        return self._broadcast_intent(encode_serf(intent))

    def recall(self, name: str, address: Address, tags: Mapping[str, str], now: float) -> None:
        """Adds a member with the status failed, because the catalog knows it and gossip does not."""
        self.members.recall(name, address, tags, now)
        self._events += self.members.take_changes()

    def tick(self, now: float) -> None:
        for closed in self.queries.expire(now):
            if self._vote is None or closed.key != self._vote.key:
                self._events.append(closed)
                continue
            vote, self._vote = self._vote, None
            if not vote.is_won:
                self._events.append(NameLost(vote.votes, vote.responses))

    def reap(self, now: float) -> list[str]:
        """Removes the records of members that are long gone. Returns their names."""
        nodes = self._membership.nodes
        erased = self.members.tick(now, lambda name: name in nodes and nodes[name].state is NodeState.ALIVE)
        self._events += self.members.take_changes()
        return erased

    def _broadcast_intent(self, payload: bytes) -> int:
        return self._queues.intents.add(encode_message(User(payload=payload)))
