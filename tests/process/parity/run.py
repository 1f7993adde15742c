"""The random calls for a group of methods that share their records."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing
from typing import Any, Final

from .comparison import Comparison, MismatchError
from .contract import METHODS, Path, copy_of, inner_type, may_wait, name_of, options_field, paths, request_of, set_fields
from .differences import is_known
from .exclusions import NOT_SENT, NOT_WOKEN
from .pairs.pair import Pair
from .records import NARROW, UNKNOWN_TOKEN
from .twins import Twins
from .values import Kind, kinds_of, vary
from .watchers import Watcher

WRITES_PER_RESET: Final = 25
MAX_MISMATCHES: Final = 5
TRIES: Final = 30


class Run:
    """Varies each field in one method that has it. With ``is_thorough``, it does so in every such method."""

    def __init__(self, comparison: Comparison, pairs: Sequence[Pair], reset: Callable[[Twins], None], *, is_thorough: bool) -> None:
        self._comparison = comparison
        self._twins = comparison.twins
        self._ledger = comparison.ledger
        self._random = comparison.twins.random
        self._pairs = [pair for pair in pairs if not pair.is_scripted]
        self._reset = reset
        self._is_thorough = is_thorough
        self._writes = 0

    def play(self) -> None:
        self._reset(self._twins)
        for pair in self._pairs:
            for token in (None, NARROW, UNKNOWN_TOKEN):
                self._call(pair, self._draw(pair), token)
        for pair, path, kind in self._variants():
            self._call_varied(pair, path, kind)
        self._complete_results()
        self._watch()

    def _draw(self, pair: Pair) -> Any:
        return request_of(pair.method, pair.draw(self._twins))

    def _variants(self) -> Iterator[tuple[Pair, Path, Kind]]:
        variants = [
            (pair, path, kind)
            for pair in self._pairs
            for path in paths(METHODS[pair.method].input_type, {*NOT_SENT, *pair.fixed})
            for kind in kinds_of(path[-1])
        ]
        self._random.shuffle(variants)
        for pair, path, kind in variants:
            if self._is_thorough or self._is_unsent(path, kind) or (path[-1], kind) not in self._ledger.varied:
                self._ledger.varied.add((path[-1], kind))
                yield pair, path, kind

    def _is_unsent(self, path: Path, kind: Kind) -> bool:
        """Whether this variant must still cover its field. A message is covered by an empty one."""
        return kind is (Kind.ZERO if inner_type(path[-1]) else Kind.USUAL) and name_of(path[-1]) not in self._ledger.sent

    def _call_varied(self, pair: Pair, path: Path, kind: Kind) -> None:
        """Repeats the variant until its field has been sent, because HTTP has some fields only in some requests."""
        for _ in range(TRIES):
            valid = self._draw_for(pair, path)
            request = copy_of(valid)
            vary(request, path, kind, self._random)
            if path[-1].name == "wait_index":
                getattr(request, options_field(pair.method)).wait_ms = 1
            if request != valid:
                self._call(pair, request)
            if not self._is_unsent(path, kind):
                return

    def _draw_for(self, pair: Pair, path: Path) -> Any:
        """Prefers a request that has chosen the path's member of each ``oneof``."""
        wanted = {field for field in path if field.containing_oneof and (field.message_type or field.type == field.TYPE_STRING)}
        for _ in range(TRIES):
            request = self._draw(pair)
            if wanted <= {field for _, field in set_fields(request)}:
                break
        return request

    def _call(self, pair: Pair, request: Any, token: str | None = None) -> None:
        self._writes += pair.effects is not None
        try:
            if is_known(pair.method, request, token) or pair.to_http(request) is None:
                self._comparison.call_only_grpc(pair, request, token)
            else:
                self._comparison.call(pair, request, token)
        except MismatchError as mismatch:
            self._report(f"{mismatch}{f' with the token {token}' if token else ''}")
            if pair.effects:
                self._writes = WRITES_PER_RESET
        if self._writes >= WRITES_PER_RESET:
            self._writes = 0
            self._reset(self._twins)

    def _report(self, mismatch: str) -> None:
        print(mismatch)  # a later scene may fail first
        self._ledger.mismatches.append(mismatch)
        assert len(self._ledger.mismatches) < MAX_MISMATCHES, "\n".join(self._ledger.mismatches)

    def _complete_results(self) -> None:
        """Makes more valid calls of the methods that have not yet shown every field of their response."""
        for pair in sorted(self._pairs, key=lambda pair: pair.effects is not None):
            for number in range(TRIES):
                if not self._ledger.lacks_results(pair.method):
                    break
                if number == 0:
                    self._reset(self._twins)
                self._call(pair, self._draw(pair))

    def _watch(self) -> None:
        waiting = [pair for pair in self._pairs if may_wait(pair.method) and pair.method not in NOT_WOKEN]
        for number in range(TRIES):
            if number >= (12 if self._is_thorough else 4):
                waiting = [pair for pair in waiting if pair.method not in self._ledger.woken]
            if waiting:
                self._watch_writes(waiting)

    def _watch_writes(self, waiting: Sequence[Pair]) -> None:
        """Opens a watcher of each method, and makes each kind of write once."""
        self._writes = 0
        self._reset(self._twins)
        writes = [pair for pair in self._pairs if pair.effects]
        with ExitStack() as stack:
            watchers = [
                stack.enter_context(
                    closing(Watcher(self._twins.first, pair.method, self._draw(pair), self._twins.pick(None, None, NARROW)))
                )
                for pair in waiting
            ]
            for pair in self._random.sample(writes, len(writes)):
                self._call(pair, self._draw(pair))
                for watcher in [each for each in watchers if not each.has_ended]:
                    try:
                        if watcher.catch_up():
                            self._ledger.woken.add(watcher.method)
                    except MismatchError as mismatch:
                        watchers.remove(watcher)
                        self._report(f"{mismatch} after {pair.method}")
