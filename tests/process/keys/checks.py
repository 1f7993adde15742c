"""What a record of calls must show: each function returns what contradicts a promise."""

from collections.abc import Mapping, Sequence
from itertools import pairwise

from .clients import COUNTER, DELAYED_LOCK, LOCK_DELAY_S, Record, count_of
from .linearizable import first_unexplained
from .model import Call, Key, Kind, step
from .stores import Seen


def unexplained(record: Record) -> Mapping[str, Call]:
    """For each key whose calls have no order that explains all answers: the call at which this shows."""
    found = {key: first_unexplained(record.of(key), Key(), _delayed_step if key == DELAYED_LOCK else step) for key in record.keys}
    return {key: call for key, call in found.items() if call is not None}


def _delayed_step(key: Key, call: Call) -> Key | None:
    """The lock may be refused although nobody holds it."""
    return key if call.kind is Kind.ACQUIRE and not call.done else step(key, call)


def miscounted(record: Record) -> str:
    """The counter has one for each acknowledged compare-and-set, and at most one for each of unknown outcome."""
    attempts = record.of(COUNTER, Kind.CAS)
    certain = sum(call.done for call in attempts if call.is_certain)
    unknown = sum(not call.is_certain for call in attempts)
    last = count_of(record.seen_of(COUNTER)[-1])
    return "" if certain <= last <= certain + unknown else f"{last} after {certain} successes and {unknown} unknown outcomes"


def too_early(calls: Sequence[Call], delay_s: float = LOCK_DELAY_S) -> Sequence[tuple[Call, Call]]:
    """Ends of sessions that held the lock, each with another session that had it before the lock delay was over."""
    acquired = [call for call in calls if call.kind is Kind.ACQUIRE and call.is_certain and call.done]
    holders = {call.session for call in acquired}
    ends = [call for call in calls if call.kind is Kind.END and call.session in holders]
    return [(end, call) for end in ends for call in acquired if call.session != end.session and 0 < call.ended - end.began < delay_s]


def broken_fences(seen: Sequence[Seen]) -> Sequence[tuple[Seen, Seen]]:
    """Pairs in which the lock index of one key fell, also by a plain write, or stayed the same with another holder.

    With the lock index, a service refuses a holder that lost the lock and does not know it yet.
    """
    by_index = sorted(seen, key=lambda each: each.modify_index)
    fallen = [pair for pair in pairwise(by_index) if pair[1].lock_index < pair[0].lock_index]
    held = sorted((each for each in by_index if each.session), key=lambda each: each.lock_index)
    return fallen + [pair for pair in pairwise(held) if pair[0].lock_index == pair[1].lock_index and pair[0].session != pair[1].session]
