"""What must be true of a history, whatever went wrong meanwhile. Each check returns the sentences that say what was not."""

import itertools
import math
import re
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final

from .history import Call, Fault, History, Kind, Term
from .schedule import (
    CLOCKS,
    CUT_OFF,
    DISKS,
    FILL_ETCD,
    FROZEN_DISKS,
    FULL_ETCD,
    HANGING_DISKS,
    INTRUDERS,
    PUT_BACK,
    REPLICAS,
    RESTORE_ETCD,
    SOME_STAY_OFF,
    SURROUNDINGS,
    TOKENS,
)
from .truth import WELL

CLEAR: Final = re.compile(r"(5\d\d|429) \S")
NO_ROOM: Final = re.compile(r"429 .*(disk|space)|.*database space exceeded", re.IGNORECASE)
SESSION_LIVES: Final = "its session lives"
"""The problem of a lost lock whose session has not ended."""
WAKE_LIMIT_S: Final = 5.0
"""From an acknowledged change until a watch of it has returned, where nothing is wrong. Longer on an overrun machine."""
VALID: Final = "valid"
ENDED: Final = "has ended"
LOCK_DELAY_S: Final = 2
SESSION_TTL_S: Final = 10
HAND_OVER_S: Final = 10.0
"""For how long a leader may stay that makes no progress. A second of it is work, which takes longer on an overrun machine."""
WRONG_S: Final = 60.0
"""After answers have been wrong for this time, the status must show it."""
CLOCKS_AGREE_S: Final = 0.1
HARMLESS: Final = (*CLOCKS, *INTRUDERS, *REPLICAS, TOKENS)
"""Faults that keep no node from its work."""


def reads_are_linearizable(history: History) -> list[str]:
    """Default and consistent reads, and what watches return, of each register.

    The log index at which a read saw its value orders everything. A call must not see an older index than one that ended before it
    began; a write that was acknowledged has an index beyond all that was seen before it began, even if nobody ever read its value.
    After storage was put back, the order continues from the copy, and only stale reads may show what was undone, until the fault is over.
    """
    problems = []
    put_back = [fault for fault in history.faults if fault.name in (PUT_BACK, RESTORE_ETCD)]
    for era in history.eras(Kind.READ, Kind.STALE_READ, Kind.WATCH, Kind.WRITE):
        for register, calls in _by_subject(era).items():
            fresh = [call for call in calls if call.kind is not Kind.STALE_READ]
            stale = [call for call in calls if call.kind is Kind.STALE_READ and not _is_troubled(put_back, call.began_s, call.ended_s)]
            seen = [call for call in fresh + stale if call.kind is not Kind.WRITE and call.is_certain]
            positions, twice = _positions(seen)
            problems += twice
            problems += _from_the_future(register, seen, fresh)
            problems += _goes_back([call for call in fresh if call.is_certain], positions)
    return list(dict.fromkeys(problems))


def _positions(seen: Iterable[Call]) -> tuple[dict[str, int], list[str]]:
    """Where in the log each value stands."""
    positions: dict[str, int] = {"": 0}
    problems = []
    for call in seen:
        if positions.setdefault(call.value, call.position) != call.position:
            problems.append(f"{call.value!r} was written twice, at {positions[call.value]} and {call.position}")
    return positions, problems


def _from_the_future(register: str, seen: Iterable[Call], calls: Iterable[Call]) -> Iterator[str]:
    begun = {call.value: call.began_s for call in calls if call.kind is Kind.WRITE}
    for call in seen:
        if call.value and call.value not in begun:
            yield f"{call} saw a value of {register} that nobody wrote, or that was rolled back"
        elif call.value and begun[call.value] > call.ended_s:
            yield f"{call} saw what was not written yet"


def _goes_back(calls: Sequence[Call], positions: Mapping[str, int]) -> Iterator[str]:
    floors = _Floors()
    by_end = sorted(calls, key=lambda call: call.ended_s)
    done = 0
    for call in sorted(calls, key=lambda call: call.began_s):
        while by_end[done].ended_s < call.began_s:
            floors.take(by_end[done], positions)
            done += 1
        lowest, why = floors.at_least(call)
        position = positions.get(call.value) if call.kind is Kind.WRITE else call.position
        if position is not None and position < lowest:
            yield f"{call} is at {position}, behind {why}"
        floors.began(call, lowest)


class _Floors:
    """The lowest index that the next call may see, as calls end."""

    def __init__(self) -> None:
        self._lowest = 0
        self._why: Call | None = None
        self._at_begin: dict[int, int] = {}

    def began(self, call: Call, lowest: int) -> None:
        self._at_begin[id(call)] = lowest

    def take(self, call: Call, positions: Mapping[str, int]) -> None:
        position = call.position
        if call.kind is Kind.WRITE:
            # One that nobody saw lies beyond all that had been seen when it began.
            position = positions.get(call.value, self._at_begin[id(call)])
        if position > self._lowest:
            self._lowest, self._why = position, call

    def at_least(self, call: Call) -> tuple[int, Call | None]:
        """A write comes after whatever it found."""
        return self._lowest + (call.kind is Kind.WRITE), self._why


def watches_wake_in_time(history: History) -> list[str]:
    """A watch that was parked when its register changed returns soon, where nothing was wrong at that time."""
    problems = []
    limit_s = WAKE_LIMIT_S * history.pressure
    writes = {
        register: sorted(call.ended_s for call in calls if call.is_certain)
        for register, calls in _by_subject(history.of(Kind.WRITE)).items()
    }
    for call in history.of(Kind.WATCH):
        times = writes.get(call.subject, [])
        first = bisect_left(times, call.began_s)
        for changed in times[first:]:
            if changed + limit_s >= call.ended_s:
                break
            if not _is_troubled(history.faults, changed, changed + limit_s):
                problems.append(f"{call} slept through the change at {changed:.2f}")
                break
    return problems


def dns_forgets_the_dead(history: History) -> list[str]:
    """A node that every agent has shown as dead is in no response until it starts again. An intruder is in none at all."""
    return [
        f"{call} names {absence.agent}, which must be absent since {absence.known_s:.2f}"
        for absence in history.absences
        for call in history.of(Kind.DNS)
        if absence.known_s < call.began_s and call.ended_s < absence.until_s and absence.address in call.value.split()
    ]


def dns_keeps_the_living(history: History) -> list[str]:
    """While one server is cut off, and while it returns, every other agent gives the addresses that DNS gave before."""
    problems = []
    responses = [call for call in history.of(Kind.DNS) if call.is_certain]
    for fault in (fault for fault in history.faults if fault.name in CUT_OFF):
        before = [call.value for call in responses if call.ended_s < fault.began_s][-1:]
        during = [call for call in responses if _is_troubled([fault], call.began_s, call.ended_s) and call.agent not in fault.agents]
        problems += [f"{call}, not {right!r} ({fault.name})" for right in before for call in during if call.value != right]
    return problems


def intruders_change_nothing(history: History) -> list[str]:
    """Not even for a moment: the first machine would repair the damage with its next full sync, within the limit of a comparison."""
    return [str(call) for call in history.of(Kind.INTRUSION) if call.value]


def dns_never_denies_the_service(history: History) -> list[str]:
    """From the first round on, the service is always registered. Resolvers would remember NXDOMAIN; an agent that does not know fails."""
    since_s = history.shifts[0].at_s if history.shifts else math.inf
    return [f"{call}, but the service exists" for call in history.of(Kind.DNS) if call.problem == "NXDOMAIN" and call.began_s > since_s]


def nothing_acknowledged_is_lost(history: History, catalogs: Mapping[str, set[str]], asked_s: float = math.inf) -> list[str]:
    """``catalogs``: the names of all nodes, as each agent had them when it was asked. Those that a rollback undid must be gone."""
    standing = history.eras(Kind.REGISTER)[-1]
    kept = [call.subject for call in standing if call.is_certain and call.ended_s < asked_s]
    undone = sorted({call.subject for call in history.of(Kind.REGISTER)} - {call.subject for call in standing})
    problems = []
    for agent, nodes in catalogs.items():
        problems += [f"{agent} lacks {node}, which was acknowledged" for node in kept if node not in nodes]
        problems += [f"{agent} has {node}, which was rolled back" for node in undone if node in nodes]
    return problems


def possible_values(history: History, asked_s: float) -> dict[str, set[str]]:
    """What a read that begins at ``asked_s`` may see of each register, key and token: the last change that was acknowledged and not rolled
    back, a later one, or one whose outcome is unknown. The empty text stands for "does not exist"."""
    possible: dict[str, set[str]] = defaultdict(lambda: {""})
    for subject, calls in _by_subject(history.eras(Kind.WRITE, Kind.TOKEN)[-1]).items():
        done = [call.value for call in calls if call.is_certain and call.ended_s < asked_s]
        possible[subject] = {done[-1] if done else ""} | {call.value for call in calls if not call.is_certain or call.ended_s >= asked_s}
    return possible


def differences(agent: str, expected: Mapping[str, Collection[str]], seen: Mapping[str, str]) -> list[str]:
    """``expected``: the right answers to each query. A query without a response is answered wrongly."""
    return [
        f"at {agent}, {query}: expected {' or '.join(map(repr, sorted(right)))}, seen {seen.get(query)!r}"
        for query, right in expected.items()
        if seen.get(query) not in right
    ]


def locks_have_one_holder(history: History) -> list[str]:
    """A session takes a lock once. So no other one holds it between two moments at which it did, or takes it while the session lives."""
    problems = []
    for era in history.eras(Kind.HOLD):
        for calls in _by_subject(era).values():
            last = {call.value: call for call in calls}
            longest: Call | None = None
            firsts = {call.value: call for call in reversed(calls)}
            for first in sorted(firsts.values(), key=lambda call: call.ended_s):
                if longest is not None and first.ended_s < longest.began_s:
                    problems.append(f"two holders: {first}, and still {longest}")
                if longest is None or last[first.value].began_s > longest.began_s:
                    longest = last[first.value]
    taken = [loss for loss, _ in _losses(history) if loss.problem == SESSION_LIVES]
    return list(dict.fromkeys(problems)) + [f"two holders: {loss}" for loss in taken]


def living_holders_keep_locks(history: History) -> list[str]:
    """A holder may lose its lock only if a fault hit its own agent or its own links, so that gossip could take the node for dead.

    Its disk and its log are no reason. Nor are servers without a majority, because these sessions have no TTL.
    """
    no_reasons = (*DISKS, *HANGING_DISKS, *SURROUNDINGS, *HARMLESS)
    problems = []
    for loss, held in _losses(history):
        reasons = [fault for fault in history.faults if loss.agent in fault.agents and fault.name not in no_reasons]
        if not _is_troubled(reasons, held.began_s, loss.ended_s):
            problems.append(f"{loss}, although no fault hit {loss.agent} or its links since {held.began_s:.2f}")
    return problems


def _losses(history: History) -> Iterator[tuple[Call, Call]]:
    """Each loss of a lock, with the last call that showed it as held. Without locks whose taking was rolled back."""
    holds = history.of(Kind.HOLD)
    for loss in history.of(Kind.LOSS):
        own = [call for call in holds if call.value == loss.value]
        if not any(each.copied_s < own[0].ended_s and own[0].began_s < each.put_back_s < loss.ended_s for each in history.rollbacks):
            yield loss, own[-1]


def lock_delays_last(history: History) -> list[str]:
    """No fault shortens a lock delay. That it does end is part of the comparison after each round."""
    early = [call for call in history.of(Kind.DELAY) if call.ended_s - call.began_s < LOCK_DELAY_S - CLOCKS_AGREE_S]
    return [f"{call} is shorter than the lock delay of {LOCK_DELAY_S} s" for call in early]


def renewed_sessions_live(history: History) -> list[str]:
    """A session does not end while its program keeps asking for renewals, also if they are refused. Only a rollback may take it."""
    problems = []
    for calls in _by_subject(history.of(Kind.RENEWAL)).values():
        first, last = calls[0], calls[-1]
        if last.value != ENDED or any(each.copied_s < first.ended_s and first.began_s < each.put_back_s for each in history.rollbacks):
            continue
        renewed = max(position for position, call in enumerate(calls[:-1]) if call.is_certain)
        if all(after.began_s - before.began_s < SESSION_TTL_S for before, after in itertools.pairwise(calls[renewed:])):
            problems.append(f"{last}, although it was renewed at {calls[renewed].ended_s:.2f}, and asked for ever since")
    return problems


def tokens_end_at_their_date(history: History) -> list[str]:
    """A token is accepted until its date, and refused after it. A token without a date is always accepted. A wrong clock may end the tokens
    that exist at that time, and keep them valid while it is wrong."""
    clocks = [fault for fault in history.faults if fault.name in CLOCKS]
    problems = []
    for call in (call for call in history.of(Kind.USE) if call.is_certain):
        term = history.terms.get(call.subject, Term(math.inf, math.inf))
        if call.value == VALID:
            if call.began_s > term.ends_s + CLOCKS_AGREE_S and not _is_troubled(clocks, call.began_s, call.ended_s):
                problems.append(f"{call}, after its date at {term.ends_s:.2f}")
        elif call.ended_s < term.ends_s - CLOCKS_AGREE_S and not _may_have_ended(history, clocks, term, call):
            problems.append(f"{call} is a refusal of a valid token")
    return problems


def revoked_tokens_write_nothing(history: History) -> list[str]:
    """No write is applied that was sent after the revocation of its token was acknowledged."""
    revoked = {call.subject: call for call in history.of(Kind.REVOCATION)}
    applied = (call for call in history.of(Kind.ATTEMPT) if call.value)
    return [f"{call} after {revoked[call.subject]}" for call in applied if call.began_s >= revoked[call.subject].ended_s]


def _may_have_ended(history: History, clocks: Sequence[Fault], term: Term, call: Call) -> bool:
    is_undone = any(each.copied_s - WAKE_LIMIT_S < term.began_s < each.put_back_s < call.ended_s for each in history.rollbacks)
    return is_undone or any(fault.began_s <= call.ended_s and term.began_s <= fault.repaired_s for fault in clocks)


def stuck_leaders_are_replaced(history: History) -> list[str]:
    """The time counts while no other fault can keep the servers from an election, or has restarted the stuck server."""
    problems = []
    limit_s = HAND_OVER_S + history.pressure - 1
    for stall in history.stalls:
        beside = [fault for fault in history.faults if fault.began_s < stall.ended_s and fault.whole_s > stall.began_s]
        others = [fault for fault in beside if fault.name not in HARMLESS and fault.name != stall.fault]
        lasting = [fault for fault in others if fault.name in (SOME_STAY_OFF, FILL_ETCD) or stall.agent in fault.agents]
        free_s = max([stall.began_s, *(fault.whole_s if fault in lasting else fault.repaired_s + limit_s for fault in others)])
        leads = [
            call for call in history.of(Kind.LEADER) if call.value == stall.agent and free_s < call.began_s < call.ended_s < stall.ended_s
        ]
        if leads and leads[-1].began_s - leads[0].ended_s > limit_s:
            problems.append(f"{leads[-1]}, but it is stuck since {stall.began_s:.2f} ({stall.fault})")
    return problems


def status_admits_wrong_answers(history: History) -> list[str]:
    """An agent whose responses have differed from the truth in every comparison for over a minute does not say that all is well."""
    problems = []
    for agent, calls in _by_subject(history.of(Kind.COMPARISON)).items():
        claims = [call for call in history.of(Kind.STATUS) if call.agent == agent and call.value == WELL]
        for wrong in (list(group) for is_wrong, group in itertools.groupby(calls, lambda call: bool(call.value)) if is_wrong):
            since_s = wrong[0].ended_s
            false = [call for call in claims if since_s + WRONG_S < call.began_s and call.ended_s < wrong[-1].began_s]
            problems += [f"{call}, but answers are wrong since {since_s:.2f}: {wrong[-1].value}" for call in false[:1]]
    return problems


def the_log_leaves_room(history: History) -> list[str]:
    """The data is a few MB, however often it is rewritten. So no write is refused for its disk, unless a fault filled or stalled one."""
    filled = [fault for fault in history.faults if fault.name in (*DISKS, *HANGING_DISKS, FROZEN_DISKS, FILL_ETCD, FULL_ETCD)]
    refused = [call for call in history.calls if NO_ROOM.match(call.problem)]
    return [f"{call}, although nobody else filled a disk" for call in refused if not _is_troubled(filled, call.began_s, call.ended_s)]


def errors_are_clear(history: History) -> list[str]:
    """What is answered in trouble is a server's error with a text, or when to come back (429), never that the caller is wrong. Clients
    repeat a request after the first two, but not after 403."""
    problems = [call for call in history.calls if call.problem[:1].isdigit()]
    return [f"{call} is no clear error" for call in problems if not CLEAR.match(call.problem)]


def _is_troubled(faults: Sequence[Fault], from_s: float, to_s: float) -> bool:
    return any(fault.began_s <= to_s and fault.whole_s >= from_s for fault in faults)


def _by_subject(calls: Iterable[Call]) -> dict[str, list[Call]]:
    found: dict[str, list[Call]] = defaultdict(list)
    for call in calls:
        found[call.subject].append(call)
    return found
