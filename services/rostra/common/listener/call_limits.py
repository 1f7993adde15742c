"""Limits the open calls of the gRPC port and the server port.

Each kind of call has its own limit, so that one kind cannot starve another. The limits apply where a call enters a node, whichever process
serves it. The processes behind these ports, and the channels to them, have room for every call that the ports admit.

The limits are per port, not per client, so one client agent can use up a server's streams and blocking reads. If the server port is at its
connection limit, a channel's calls beyond 1,000 wait for a connection; the server then reports ``port_full``.
"""

import enum
from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing
from typing import Any, Final

import grpc

from rostra.common.net.port_budgets import PortBudget
from rostra.common.rpc.batches.limits import URGENT
from rostra.common.rpc.caller import CLIENT_KEY
from rostra.common.rpc.handlers import undecoded
from rostra.common.rpc.long_calls import USUAL_BYTES, blocking_request_type, forwarded_wait_s, is_blocking
from rostra.common.rpc.wrapping import behaviour_of, refuse, with_behaviour
from rostra.errors import Busy

MAX_CALLS: Final = 10_000
"""The maximum number of open calls of each kind at one port."""
NEVER_REFUSED: Final = URGENT | {
    "/rostra.v1.AgentService/UpdateTtl",
    "/rostra.v1.CatalogStreamService/GetBarrier",
    "/grpc.health.v1.Health/Check",
}
"""Short calls whose refusal would cost a client its lock or its DNS record, or would make a working process look failed."""
BETWEEN_SERVERS: Final = ("/rostra.v1.RaftService/", "/rostra.v1.ConsensusService/")
"""The path prefixes of the methods that the server port never refuses either."""
AGENT_METHODS: Final = frozenset(
    {
        "/rostra.v1.CatalogStreamService/Watch",
        "/rostra.v1.CatalogStreamService/Write",
        "/rostra.v1.BatchService/Carry",
        "/rostra.v1.GossipService/WatchMembers",
        "/rostra.v1.AclReplicationService/WatchAclRecords",
    }
)
"""The streams that agents, replicas and other datacenters keep open at the server port for their own work."""
_OPEN_ENDED: Final = ("Watch", "WaitFor", "StreamLogs")
"""The name prefixes of the methods that wait indefinitely, although they take a single request."""


class CallKind(enum.Enum):
    """The kinds of calls. The values are the names in errors and logs."""

    WAITING = "streams and blocking reads"
    SHORT = "reads and writes"
    AGENT_STREAM = "streams of agents"


class CallLimits:
    """Counts the open calls of one port. ``name`` appears in errors. ``is_public`` marks the gRPC port, which only applications use."""

    def __init__(self, name: str, budget: PortBudget, *, is_public: bool) -> None:
        self._name = name
        self._budget = budget
        self._is_public = is_public
        self._open = Counter[CallKind]()

    def limited(self, path: str, handler: Any) -> grpc.RpcMethodHandler[Any, Any]:
        """Returns a handler that fails a call with ``RESOURCE_EXHAUSTED`` while its kind is at the limit."""
        if path in NEVER_REFUSED or (not self._is_public and path.startswith(BETWEEN_SERVERS)):
            return handler  # type: ignore[no-any-return]
        behaviour, kind_of = behaviour_of(handler), self._classifier(path, handler)

        async def unary(request: Any, context: Any) -> Any:
            kind = kind_of(request, context)
            if not self._take(kind):
                await refuse(path, self._refusal(kind), context)
            try:
                return await behaviour(request, context)
            finally:
                del request  # gRPC keeps an error, and with it this frame, until the next garbage collection
                self._open[kind] -= 1

        async def stream(request: Any, context: Any) -> AsyncIterator[Any]:
            kind = kind_of(request, context)
            if not self._take(kind):
                await refuse(path, self._refusal(kind), context)
            try:
                async with aclosing(behaviour(request, context)) as messages:
                    async for message in messages:
                        yield message
            finally:
                del request
                self._open[kind] -= 1

        return with_behaviour(handler, unary, stream)

    def _classifier(self, path: str, handler: Any) -> Callable[[Any, Any], CallKind]:
        """Returns a function that determines the kind of a call from its request and its context."""
        if path in AGENT_METHODS and not self._is_public:
            return lambda request, context: CallKind.WAITING if _names_client(context) else CallKind.AGENT_STREAM
        if handler.request_streaming or path.rpartition("/")[2].startswith(_OPEN_ENDED):
            return lambda request, context: CallKind.WAITING
        return lambda request, context: CallKind.WAITING if _blocks(path, request) else CallKind.SHORT

    def _take(self, kind: CallKind) -> bool:
        if self._open[kind] >= MAX_CALLS:
            self._budget.report_full(calls=kind.value)
            return False
        self._open[kind] += 1
        return True

    def _refusal(self, kind: CallKind) -> Busy:
        return Busy(f"the {self._name} has reached its limit of {MAX_CALLS} concurrent {kind.value}", retry_after_s=1.0)


def _names_client(context: Any) -> bool:
    """Whether an agent has forwarded the stream for an application."""
    return any(key == CLIENT_KEY for key, _ in context.invocation_metadata() or ())


def _blocks(path: str, request: Any) -> bool:
    """Whether a request waits for a change. A large one is not decoded here, because ``long_calls`` limits those that wait."""
    if blocking_request_type(path) is None:
        return False
    if (data := undecoded(request)) is None:
        return is_blocking(request)
    return len(data) <= USUAL_BYTES and forwarded_wait_s(path, data) > 0
