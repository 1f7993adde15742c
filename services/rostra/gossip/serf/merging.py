"""Merges a peer's full member state (a *push-pull*) into the local one (docs/design/gossip-wire.md, section 9.6).

The merge is a generator that yields the cost of each step, so that it can be spread over several iterations of the event loop: 10,000
members take a quarter of a second.

Each *row* describes one member. A row that equals our own byte for byte is not decoded, because it changes nothing. In a stable pool this
is nearly every row.

Steps are sized by counting work rather than by timing it, so seeded runs remain reproducible.
"""

from collections import Counter
from itertools import islice
from typing import Final

from rostra.gossip.serf.serf import SerfLayer
from rostra.gossip.swim.membership import Membership
from rostra.gossip.wire.address import Address
from rostra.gossip.wire.errors import Reason, WireError
from rostra.gossip.wire.messages import PushPull, Row, RowState, decode_row
from rostra.gossip.wire.serf_messages import serf_state_steps
from rostra.gossip.wire.work_queue import GROUP, CooperativeTask

_DECODING_COST: Final = 10
_CHECKING_COST: Final = 10
_APPLYING_COST: Final = 30

_KINDS_MAX: Final = 256
"""Limit on the different combinations of versions and state in one push-pull. Real pools have a handful."""


def size(remote: PushPull) -> int:
    """Returns the memory that a push-pull needs while it waits, in bytes."""
    return sum(map(len, remote.rows)) + len(remote.user_state)


def merge(
    remote: PushPull,
    membership: Membership,
    serf: SerfLayer,
    refused: Counter[Reason],
    *,
    ignore_old_events: bool,
    dialled: Address | None = None,
) -> CooperativeTask[None]:
    """Applies a push-pull. Raises ``WireError`` before any change if the two pools are not compatible. ``dialled`` is the address of the
    peer if this member has opened the stream."""
    now = yield 0
    changed_rows = yield from _new_rows(remote, membership, refused)
    if remote.join:
        changed_rows = yield from _admitted_rows(remote, changed_rows, membership, refused, dialled)
    if remote.user_state:
        # Intents first, so that a member that left gracefully is reported as left, not briefly as failed.
        try:
            state = yield from serf_state_steps(remote.user_state)
            yield from serf.merge(state, refused, ignore_old_events=ignore_old_events)
        except WireError as error:  # the rows are still valid
            refused[error.reason] += 1
    for row in changed_rows:
        now = yield _APPLYING_COST
        try:
            membership.on_row(row, now)
        except WireError as error:
            refused[error.reason] += 1


def _new_rows(remote: PushPull, membership: Membership, refused: Counter[Reason]) -> CooperativeTask[list[Row]]:
    """Returns the rows that differ from our own, after all of them were checked for compatibility."""
    changed_rows: list[Row] = []
    kinds: dict[tuple[bytes, RowState], Row] = {}
    rows = iter(remote.rows)
    while group := list(islice(rows, GROUP)):
        unknown = [row for row in group if not membership.knows(row)]
        for data in unknown:
            try:
                row = decode_row(data)
            except WireError as error:  # one invalid row must not prevent the other members from being merged
                refused[error.reason] += 1
                continue
            kinds.setdefault((row.versions, row.state), row)
            changed_rows.append(row)
        if len(kinds) > _KINDS_MAX:
            raise WireError(Reason.BAD_VERSIONS, "too many different protocol versions")
        yield len(group) + _DECODING_COST * len(unknown)
    membership.check_versions(kinds.values())
    return changed_rows


def _admitted_rows(
    remote: PushPull, rows: list[Row], membership: Membership, refused: Counter[Reason], dialled: Address | None
) -> CooperativeTask[list[Row]]:
    """Checks the new rows of a join, and returns those of our own pool (LAN or WAN).

    A peer lists itself, so it is in the other pool if all its members are. If only some are, it has accepted them by mistake, as earlier
    versions do. It must stay joinable, so those rows are skipped.
    """
    own: list[Row] = []
    foreign: list[Row] = []
    for row in rows:
        yield _CHECKING_COST
        (foreign if membership.other_pool(row) else own).append(row)
    if foreign and len(foreign) == len(remote.rows):
        raise WireError(Reason.NOT_ADMITTED, membership.other_pool(_peer_among(foreign, dialled)))
    for row in own:
        yield _CHECKING_COST
        membership.check_admitted(row)
    refused.update(Reason.NOT_ADMITTED for _ in foreign)
    return own


def _peer_among(rows: list[Row], dialled: Address | None) -> Row:
    """Returns the row that is most likely the peer's own. A host with several addresses may advertise another than the dialled one."""
    if dialled is None:
        return rows[0]
    return max(rows, key=lambda row: (row.port == dialled.port, Address(row.ip, row.port).host == dialled.host))
