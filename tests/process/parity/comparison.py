"""Makes one call both ways, and compares the results, errors and effects."""

import re
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

import grpc
from google.protobuf.text_format import MessageToString

from tests.support.waiting import eventually

from .contract import METHODS, request_of
from .errors import STATUSES, is_same_error
from .ledger import Ledger
from .pairs import PAIRS
from .pairs.pair import Pair
from .results import Results
from .twins import Twins
from .wire import Agent, Reply

SETTLE_S: Final = 5.0
"""How long agents may need to sync their registrations and caches."""


class MismatchError(AssertionError):
    """gRPC and HTTP disagree, or a watcher has missed a change."""

    def __init__(self, method: str, request: Any, problem: str) -> None:
        shown = re.sub(r"(.{1,60}?)\1{9,}", r"\1...", MessageToString(request, as_one_line=True)[:6000])
        super().__init__(f"{method}: {problem:.500}\n    request: {shown:.500}")


class Comparison:
    def __init__(self, twins: Twins, ledger: Ledger) -> None:
        self.twins = twins
        self.ledger = ledger

    def must(self, method: str, token: str | None = None, **fields: Any) -> Any:
        """Compares a call that must succeed."""
        if "header" in METHODS[method].input_type.fields_by_name:
            fields["header"] = {"datacenter": "dc1"}
        response = self.call(PAIRS[method], request_of(method, fields), token)
        assert not isinstance(response, grpc.RpcError), response
        return response

    def call(self, pair: Pair, request: Any, token: str | None = None) -> Any:
        """Returns the gRPC response or error. Raises ``MismatchError``."""
        self.ledger.note_request(pair, request)
        if pair.effects is None:
            return _settled(lambda: self._compare(pair, request, token))
        response = self._compare(pair, request, token)
        _settled(lambda: self._compare_effects(pair, request))
        return response

    def call_only_grpc(self, pair: Pair, request: Any, token: str | None) -> None:
        """Sends a request that cannot be compared with HTTP to both twins by gRPC. It must succeed, or be refused properly."""
        twins = self.twins
        responses = [_outcome(twins.first, pair, request, token)]
        if pair.effects is not None:
            responses.append(_outcome(twins.second, pair, twins.request_for_second(request), token))
            twins.learn(*(getattr(each, "id", "") for each in responses))
        for response in responses:
            if isinstance(response, grpc.RpcError) and response.code().name not in STATUSES:
                raise MismatchError(pair.method, request, f"{response.code().name} {response.details()} by gRPC")

    def both_ways(self, pair: Pair, request: Any, token: str | None = None) -> tuple[Any, Reply]:
        twins = self.twins
        response = _outcome(twins.first, pair, request, token)
        if pair.effects is None:
            return response, twins.first.send(pair.to_http(request), token)
        return response, twins.send_to_second(pair.to_http(twins.request_for_second(request)), token)

    def _compare(self, pair: Pair, request: Any, token: str | None) -> Any:
        response, reply = self.both_ways(pair, request, token)
        by_http = f"{reply.status} {reply.text!r:.150} by HTTP"
        if isinstance(response, grpc.RpcError):
            if not is_same_error(pair.method, response, reply):
                raise MismatchError(pair.method, request, f"{response.code().name} {response.details()!r:.150} by gRPC, {by_http}")
            return response
        if reply.status not in pair.statuses:
            raise MismatchError(pair.method, request, f"OK by gRPC, {by_http}")
        results = Results(request, pair.unshown, None if pair.effects is None else self.twins, is_restricted=token is not None)
        if found := list(results.differences(response, pair.result(request, reply))):
            raise MismatchError(pair.method, request, "; ".join(dict.fromkeys(found)))
        self.ledger.succeeded.add(pair.method)
        self.ledger.compared |= results.compared
        return response

    def _compare_effects(self, pair: Pair, request: Any) -> None:
        for path in pair.effects:
            first, second = self.twins.state(path)
            if first != second:
                raise MismatchError(pair.method, request, f"effect on {path}{_first_difference(first, second)}")


def _outcome(agent: Agent, pair: Pair, request: Any, token: str | None) -> Any:
    try:
        return agent.call(pair.method, request, token)
    except grpc.RpcError as error:
        return error


def _settled(compare: Callable[[], Any]) -> Any:
    with suppress(AssertionError):
        return eventually(lambda: [compare()], SETTLE_S)[0]
    return compare()


def _first_difference(first: Any, second: Any) -> str:
    if isinstance(first, list) and isinstance(second, list):
        first, second = dict(enumerate(first)), dict(enumerate(second))
    if isinstance(first, dict) and isinstance(second, dict):
        for key in first | second:
            if first.get(key) != second.get(key):
                return f" {key!s:.40}{_first_difference(first.get(key), second.get(key))}"
    return f": {first!r:.150} by gRPC, {second!r:.150} by HTTP"
