"""Creates gRPC channels to roles in other processes, with rostra's message limits, reconnect and keepalive options. Their calls carry the
current task's token."""

import json
from collections.abc import Sequence
from typing import Any, Final, Protocol

import grpc
from grpc import aio

from rostra.common.rpc.caller import CLIENT, CLIENT_KEY, TOKEN, TOKEN_KEY
from rostra.common.rpc.inprocess import MAX_MESSAGE_BYTES, MAX_RESPONSE_BYTES, Channel
from rostra.common.rpc.status import MAX_OWN_TEXT_BYTES, OWN_USER_AGENT
from rostra.common.rpc.targets import host_name, to_target
from rostra.common.tracing.steps import STEP
from rostra.common.tracing.traces import ID_KEY, PARENT_KEY, STATE_KEY, parts
from rostra.connecting.keepalive import QUIET_S
from rostra.errors import BadRequest

WINDOW_BYTES: Final = 4 << 20
"""The HTTP/2 flow control window: how much a server may send unacknowledged. It is fixed, because with gRPC's automatic sizing, an idle
agent would send a ping for every server heartbeat that it receives."""
DEAD_PEER_TIMEOUT_S: Final = 4.0
"""A connection between roles is closed if the other host acknowledges nothing for this long. The role may have moved."""
MAX_CONNECTIONS: Final = 128
"""The most connections of one channel to another rostra process. They carry more calls than any listener accepts, so a call over a limit is
refused by the listener, and does not wait in the channel."""

OPTIONS: Final = (
    ("grpc.max_receive_message_length", MAX_RESPONSE_BYTES),
    ("grpc.max_send_message_length", MAX_MESSAGE_BYTES),
    # The pauses between attempts. A role that was killed and started again must be reachable again within 2 s.
    ("grpc.initial_reconnect_backoff_ms", 50),
    ("grpc.max_reconnect_backoff_ms", 500),
    # The time limit of one attempt, in spite of its name. TCP, TLS and HTTP/2 take four round trips, each of which may take a second. The
    # limit is not longer because an attempt whose packets are lost must be abandoned: the kernel repeats it after 1 and 3 s, then only
    # after 7 s.
    ("grpc.min_reconnect_backoff_ms", 5000),
    # A connection whose packets are lost is closed after 10 s, and opened again when the network is back. TCP alone doubles its waiting
    # time: measured, it recovered 48 s after a network failure of one minute. gRPC sets TCP_USER_TIMEOUT to the second option; the third
    # one limits a ping. Listeners accept one ping every 5 s.
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 10_000),
    ("grpc.http2.ping_timeout_ms", 10_000),
    ("grpc.http2.max_pings_without_data", 0),
    # A connection without calls is closed, because etcd permits no pings on it. gRPC checks once per interval whether there
    # was a call, so it closes the connection within twice this time. The next call connects again.
    ("grpc.client_idle_timeout_ms", QUIET_S * 1000 // 2),
    # Sizing the window with pings would triple an idle agent's packet rate. The fixed one allows 40 MB/s at a round trip of 100 ms.
    ("grpc.http2.bdp_probe", 0),
    ("grpc.http2.lookahead_bytes", WINDOW_BYTES),
    ("grpc.enable_http_proxy", 0),
    # After a failed connection, a name is resolved again. By default that happens at most every 30 s.
    ("grpc.dns_min_time_between_resolutions_ms", 1000),
    # Each channel has its own connection, so that a failed one does not delay another channel.
    ("grpc.use_local_subchannel_pool", 1),
)
_OWN_OPTIONS: Final = (
    *OPTIONS,
    ("grpc.primary_user_agent", OWN_USER_AGENT),
    ("grpc.max_metadata_size", 2 * MAX_OWN_TEXT_BYTES),
    # A listener accepts 1,000 calls on a connection. By default gRPC queues further ones without an error. With these options, it opens
    # another connection.
    ("grpc.service_config", json.dumps({"connectionScaling": {"maxConnectionsPerSubchannel": MAX_CONNECTIONS}})),
    ("grpc.max_connections_per_subchannel_cap", MAX_CONNECTIONS),
)
_HOST_NAME_OPTIONS: Final = {"grpc.keepalive_time_ms": 5500, "grpc.keepalive_timeout_ms": int(DEAD_PEER_TIMEOUT_S * 1000)}
"""Options for a target that is a host name. gRPC resolves a name again only after its connection has failed; with these options, that takes
less than 10 s."""


class Connector(Protocol):
    """Creates all channels of a process to other processes, so it alone decides how they are secured."""

    def connect(self, target: str) -> aio.Channel:
        """Returns a channel to ``HOST:PORT`` or ``unix:PATH``. It connects on first use, and again after a failure."""
        ...


def connect(target: str, credentials: grpc.ChannelCredentials | None = None, name: str = "") -> aio.Channel:
    """Returns a channel like ``Connector.connect``: in plaintext, or with TLS if there are ``credentials``. ``name`` is the name that the
    server's certificate must have."""
    if not target.startswith("unix:") and ":" not in target:
        raise BadRequest(f"invalid address {target!r}: expected HOST:PORT or unix:PATH", field="address")
    options = [*(dict(_OWN_OPTIONS) | (_HOST_NAME_OPTIONS if host_name(target) else {})).items()]
    if credentials is None:
        return TokenChannel(aio.insecure_channel(to_target(target), options=options))
    if name:
        options.append(("grpc.ssl_target_name_override", name))
    return TokenChannel(aio.secure_channel(to_target(target), credentials, options=options))


def connect_to_provider(address: str, credentials: grpc.ChannelCredentials, name: str) -> aio.Channel:
    """Returns a channel to a server of a linked cluster: a separate cluster (the provider) that this one may read. Its calls carry no
    token, client address or trace.

    That cluster chooses the address, so the scheme is fixed to ``dns``: gRPC would otherwise take a host named ``unix`` for a scheme.
    """
    options = dict(_OWN_OPTIONS) | (_HOST_NAME_OPTIONS if host_name(address) else {}) | {"grpc.ssl_target_name_override": name}
    return _AnonymousChannel(aio.secure_channel(f"dns:///{address}", credentials, options=[*options.items()]))


def connect_outside(
    target: str, credentials: grpc.ChannelCredentials | None = None, *, max_response_bytes: int = MAX_RESPONSE_BYTES
) -> aio.Channel:
    """Returns a channel to a third-party server. Its calls carry no token, because that server must not learn any."""
    limits = {"grpc.max_receive_message_length": max_response_bytes, "grpc.max_send_message_length": -1}
    options = [*(dict(OPTIONS) | limits).items()]  # gRPC takes the first value of an option that is there twice
    if credentials is None:
        return aio.insecure_channel(to_target(target), options=options)
    return aio.secure_channel(to_target(target), credentials, options=options)


class TokenChannel(Channel):
    """A channel whose calls carry the token that their task acts for (``rostra.common.rpc.caller``)."""

    def __init__(self, channel: aio.Channel) -> None:
        self._channel = channel

    def unary_unary(self, *method: Any, **options: Any) -> Any:
        return self._with_metadata(self._channel.unary_unary(*method, **options))

    def unary_stream(self, *method: Any, **options: Any) -> Any:
        return self._with_metadata(self._channel.unary_stream(*method, **options))

    def stream_unary(self, *method: Any, **options: Any) -> Any:
        return self._with_metadata(self._channel.stream_unary(*method, **options))

    def stream_stream(self, *method: Any, **options: Any) -> Any:
        return _preserving_status(self._with_metadata(self._channel.stream_stream(*method, **options)))

    async def close(self, grace: float | None = None) -> None:
        await self._channel.close(grace)

    def get_state(self, try_to_connect: bool = False) -> grpc.ChannelConnectivity:
        return self._channel.get_state(try_to_connect)

    async def wait_for_state_change(self, last_observed_state: grpc.ChannelConnectivity) -> None:
        await self._channel.wait_for_state_change(last_observed_state)

    async def channel_ready(self) -> None:
        await self._channel.channel_ready()

    def _with_metadata(self, method: Any) -> Any:
        def call(*request: Any, metadata: Sequence[tuple[str, str | bytes]] | None = None, **options: Any) -> Any:
            if secret := TOKEN.get():
                metadata = (*(metadata or ()), (TOKEN_KEY, secret))
            if client := CLIENT.get():
                metadata = (*(metadata or ()), (CLIENT_KEY, client))
            if trace := STEP.get().trace:
                trace_items = zip((ID_KEY, PARENT_KEY, STATE_KEY), parts(trace), strict=True)
                metadata = (*(metadata or ()), *(item for item in trace_items if item[1]))
            return method(*request, metadata=metadata, **options)

        return call


class MetadataChannel(TokenChannel):
    """Adds one item of metadata to the calls of a connector's channel, which adds the token itself."""

    def __init__(self, channel: aio.Channel, key: str, value: str) -> None:
        super().__init__(channel)
        self._item = (key, value)

    def _with_metadata(self, method: Any) -> Any:
        def call(*request: Any, metadata: Sequence[tuple[str, str | bytes]] | None = None, **options: Any) -> Any:
            return method(*request, metadata=(*(metadata or ()), self._item), **options)

        return call


class _AnonymousChannel(TokenChannel):
    """Adds no metadata."""

    def _with_metadata(self, method: Any) -> Any:
        return method


class _StatusPreservingCall:
    """A proxy for the inner call of a stream that preserves the server's status. If a write fails because the server has closed the stream,
    grpc.aio would replace the server's status with "Internal error from Core". It has no public way to prevent that."""

    def __init__(self, inner: Any) -> None:
        self._inner = inner

    def __getattr__(self, name: str) -> Any:
        found = getattr(self._inner, name)
        if callable(found):
            setattr(self, name, found)
        return found

    def set_internal_error(self, _text: str) -> None:
        """Does nothing, so the write waits for the server's status."""


def _preserving_status(method: Any) -> Any:
    def call(*requests: Any, **options: Any) -> Any:
        stream = method(*requests, **options)
        if type(inner := getattr(stream, "_cython_call", None)).__name__ == "_AioCall":
            stream._cython_call = _StatusPreservingCall(inner)
        return stream

    return call
