"""What must be true of the contests of a scene, and the two exceptions that no server can prevent."""

from collections.abc import Iterator, Sequence
from typing import Final

from .contest import Contest
from .scenes import GO_LIBRARY, Kind, Scene

LOCK_DELAY_S: Final = 15.0
HANDOVER_NOISE_S: Final = 10.0
"""Two sessions with the same TTL can expire 7.5 s apart, depending on their last renewals. The rest is for the rival's polling."""


def violations(scene: Scene, contests: Sequence[Contest]) -> Iterator[str]:
    for contest in contests:
        if contest.overlap_s and not is_unpreventable(scene, contest):
            yield f"two holders: {contest}"
        if not scene.costs(contest.place, contest.kind):
            if not contest.is_kept:
                yield f"lost needlessly: {contest}"
        elif contest.rival_s is None:
            yield f"not handed over: {contest}"
        elif contest.kind is Kind.ELECT and contest.rival_s > _first_http_handover_s(contests, contest) + HANDOVER_NOISE_S:
            yield f"handed over later than over HTTP: {contest}"


def is_unpreventable(scene: Scene, contest: Contest) -> bool:
    """Whether the overlap is one that only the client could prevent."""
    if contest.kind in GO_LIBRARY and scene.freezes_api_of(contest.place):
        return True  # the library waits for the frozen process without a timeout
    # A semaphore has no lock delay. Its holder must still be told as early as that of a lock.
    return contest.kind is Kind.GO_SEMAPHORE and contest.overlap_s < LOCK_DELAY_S


def _first_http_handover_s(contests: Sequence[Contest], elect: Contest) -> float:
    locks = [each for each in contests if each.place is elect.place and each.kind not in (Kind.ELECT, Kind.GO_SEMAPHORE)]
    return min((each.rival_s for each in locks if each.rival_s is not None), default=float("inf"))
