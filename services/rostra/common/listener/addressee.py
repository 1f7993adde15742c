"""Guards against calls between roles that reach the wrong process (docs/design/processes.md#identity-checks).

The caller adds metadata that names the role, node and cluster for which the call is meant, and the listener of any other process refuses
the call. Calls without this metadata are served.
"""

from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from typing import Any, Final

import grpc
import msgspec
from grpc import aio

from rostra.common.model.identity import Identity
from rostra.common.rpc.channels import TokenChannel
from rostra.common.rpc.status import DETAIL_KEY, detail_from_error, end_call, grpc_status
from rostra.common.rpc.wrapping import with_behaviour
from rostra.errors import NotServed

ADDRESSEE_KEY: Final = "x-rostra-addressee-bin"
CLUSTER_KEY: Final = "x-rostra-cluster"
REACHED_KEY: Final = "x-rostra-reached-bin"
"""The trailer of a refusal. It describes the process that the call has reached."""


class Addressee(msgspec.Struct, frozen=True, omit_defaults=True):
    """The process that a call is meant for."""

    role: str
    node_id: str = ""
    """The node's ID. If it is empty, the role may belong to any node."""
    or_name: tuple[str, str] | None = None
    """The name and datacenter of a node that is accepted with any ID."""


class Recipient(msgspec.Struct, frozen=True):
    """The process behind a listener."""

    identity: Identity
    roles: tuple[str, ...]
    is_observer: bool = False
    """Whether the process is an observer: a catalog that only follows the log. The roles of any node may call it."""
    cluster: Callable[[], str] = str
    """Returns the prefix of the cluster ID. An empty prefix matches any cluster."""

    def accepts(self, metadata: Iterable[tuple[str, Any]]) -> bool:
        """Whether a call with this metadata is meant for this process."""
        if any(key == CLUSTER_KEY and self.cluster() not in ("", value) for key, value in metadata):
            return False
        value = next((value for key, value in metadata if key == ADDRESSEE_KEY), None)
        if value is None:
            return True
        try:
            wanted = msgspec.json.decode(value, type=Addressee)
        except msgspec.DecodeError, ValueError, RecursionError:
            return False
        if wanted.role not in self.roles:
            return False
        if self.is_observer and wanted.role == "catalog":
            return True
        own = self.identity
        return wanted.node_id.lower() in ("", own.id.lower()) or wanted.or_name == (own.name, own.datacenter)

    def refusal(self, handler: Any) -> grpc.RpcMethodHandler[Any, Any]:
        """Returns a handler that refuses the call as not applied. ``handler`` is None for a method that the listener does not have."""
        reached = f"{', '.join(self.roles)} of {describe_node(self.identity, self.cluster())}"
        error = NotServed(f"an internal RPC reached the wrong process: {reached}")
        trailers = ((DETAIL_KEY, detail_from_error(error).SerializeToString()), (REACHED_KEY, reached.encode()))

        async def unary(request: Any, context: Any) -> None:
            await end_call(context, grpc_status(error), str(error), trailers)

        async def stream(request: Any, context: Any) -> AsyncIterator[None]:
            await unary(request, context)
            yield

        return grpc.stream_stream_rpc_method_handler(stream) if handler is None else with_behaviour(handler, unary, stream)


class AddressedChannel(TokenChannel):
    """Adds the addressee and the cluster, once they are known, to the calls of a channel to another process."""

    def __init__(self, channel: aio.Channel, cluster: Callable[[], str]) -> None:
        super().__init__(channel)
        self._cluster = cluster
        self._metadata: tuple[tuple[str, bytes], ...] = ()

    @property
    def refusal(self) -> str:
        """The reason why the wrapped channel has no secure connection, or an empty string if none is known."""
        return getattr(self._channel, "refusal", "")

    def address_to(self, addressee: Addressee) -> None:
        """Sets the addressee for all later calls, including those of existing stubs."""
        self._metadata = ((ADDRESSEE_KEY, msgspec.json.encode(addressee)),)

    def _with_metadata(self, method: Any) -> Any:
        def call(*request: Any, metadata: Sequence[tuple[str, str | bytes]] | None = None, **options: Any) -> Any:
            if cluster := self._cluster():
                metadata = (*(metadata or ()), (CLUSTER_KEY, cluster))
            return method(*request, metadata=(*(metadata or ()), *self._metadata), **options)

        return call


def describe_node(identity: Identity, cluster: str = "") -> str:
    """Names a node in an error message."""
    return f"node {identity.name} ({identity.id})" + (cluster and f" in cluster {cluster}")


def reached_instead(error: aio.AioRpcError) -> str:
    """Describes the wrong process that has refused a call. Returns an empty text for any other error."""
    for key, value in error.trailing_metadata() or ():
        if key == REACHED_KEY and isinstance(value, bytes):
            return value.decode(errors="replace")
    return ""
