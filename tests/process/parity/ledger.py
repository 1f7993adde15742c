"""Records what a run has really covered, and compares that with the descriptors."""

from collections.abc import Iterator
from typing import Any

from google.protobuf.descriptor import FieldDescriptor

from . import exclusions
from .contract import METHODS, PUBLIC, copy_of, may_wait, name_of, paths, set_fields
from .pairs import PAIRS
from .pairs.pair import Pair
from .values import Kind


def request_fields(method: str) -> set[str]:
    return {name_of(path[-1]) for path in paths(METHODS[method].input_type, exclusions.NOT_SENT)}


def response_fields(method: str) -> set[str]:
    if method in exclusions.ONLY_REFUSED:
        return set()
    return {name_of(path[-1]) for path in paths(METHODS[method].output_type, exclusions.NOT_COMPARED)}


class Ledger:
    def __init__(self) -> None:
        self.calls = 0
        self.mismatches: list[str] = []
        self.varied: set[tuple[FieldDescriptor, Kind]] = set()
        self.called: set[str] = set()
        self.succeeded: set[str] = set()
        self.woken: set[str] = set()
        self.sent: set[str] = set()
        self.compared: set[str] = set()

    def note_request(self, pair: Pair, request: Any) -> None:
        """A field counts as sent if it is set and the HTTP request depends on it, or if it is known to have no HTTP form."""
        self.calls += 1
        self.called.add(pair.method)
        for field in {field for _, field in set_fields(request) if name_of(field) not in self.sent}:
            without = copy_of(request)
            for message, each in list(set_fields(without)):
                if each == field:
                    message.ClearField(field.name)
            name = name_of(field)
            is_container = field.message_type and not field.is_repeated
            if is_container or name in exclusions.WITHOUT_HTTP_FORM or pair.to_http(without) != pair.to_http(request):
                self.sent.add(name)

    def lacks_results(self, method: str) -> bool:
        return method not in exclusions.ONLY_REFUSED and (method not in self.succeeded or not response_fields(method) <= self.compared)

    def gaps(self) -> Iterator[str]:
        """Yields what is neither covered nor excluded, and the exclusions that are out of date."""
        waiting = {method for method in PUBLIC if may_wait(method)}
        gaps = {
            "never called": PUBLIC - self.called - set(exclusions.METHODS),
            "never successful": self.called - self.succeeded - set(exclusions.ONLY_REFUSED),
            "never woken": waiting - self.woken - set(exclusions.NOT_WOKEN),
            "never sent": set().union(*map(request_fields, PAIRS)) - self.sent,
            "never compared": set().union(*map(response_fields, PAIRS)) - self.compared,
            "excluded without need": {
                *set(exclusions.METHODS) - (PUBLIC - self.called),
                *set(exclusions.ONLY_REFUSED) - (self.called - self.succeeded),
                *set(exclusions.NOT_WOKEN) - (waiting - self.woken),
                *{*exclusions.NOT_SENT, *exclusions.WITHOUT_HTTP_FORM} - _all_fields("input_type"),
                *set(exclusions.NOT_COMPARED) - _all_fields("output_type"),
            },
        }
        return (f"{what}: {' '.join(sorted(names))}" for what, names in gaps.items() if names)

    def summary(self) -> str:
        return (
            f"{self.calls} calls of {len(self.called)} of {len(PUBLIC)} methods, "
            f"{len(self.succeeded)} successful, {len(self.woken)} woken; "
            f"{len(self.sent)} of {len(_all_fields('input_type'))} request fields, "
            f"{len(self.compared)} of {len(_all_fields('output_type'))} response fields"
        )


def _all_fields(side: str) -> set[str]:
    return {name_of(path[-1]) for method in PAIRS for path in paths(getattr(METHODS[method], side))}
