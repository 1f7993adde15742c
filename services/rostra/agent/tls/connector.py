"""Creates the channels of a process to other processes: with TLS if CAs are configured, and without TLS over unix sockets.

gRPC always checks for one name in the certificate of the peer. If any name is allowed (without ``verify_server_hostname``), the connector
first expects the usual name, ``server.DATACENTER.DOMAIN``. If this fails, it reads the certificate of the peer and expects the name found
there. The CA is always checked. After a failed connection, a *check* connects to the peer separately, to read its certificate or find the
reason. A *role listener* is the port on which a role serves the other processes of its node.
"""

import asyncio
import logging
import socket
import weakref
from collections.abc import Sequence
from functools import partial

from grpc import aio
from msgspec import Struct

from rostra.agent.tls.certificates import ProcessCertificates
from rostra.agent.tls.channel import RenewableChannel
from rostra.agent.tls.credentials import channel_credentials
from rostra.agent.tls.peer_check import PeerFinding, check_peer
from rostra.common.rpc.channels import connect
from rostra.common.rpc.targets import host_name

log = logging.getLogger("rostra.rpc")


class CertificateNames(Struct, frozen=True):
    """The names expected in certificates of this cluster: ``server`` at the ports of a server, either name at a role listener."""

    server: str = ""
    client: str = ""

    @classmethod
    def of(cls, datacenter: str, domain: str) -> CertificateNames:
        """Returns the names that Consul uses for this datacenter and domain. ``domain`` may end with a dot."""
        where = f"{datacenter}.{domain.rstrip('.')}"
        return cls(f"server.{where}", f"client.{where}") if datacenter else cls()


class _Peer:
    """What is known about one target: the name to expect in its certificate, and the last logged reason for a failure."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.logged_reason = ""
        self.addresses: set[str] = set()
        """What the target's host name resolved to at the last failure."""
        self.check: asyncio.Task[None] | None = None
        self.channels: weakref.WeakSet[RenewableChannel] = weakref.WeakSet()

    def expect(self, name: str) -> None:
        if name != self.name:
            self.name = name
            for channel in tuple(self.channels):
                channel.renew()


class SecureConnector:
    """Opens channels to servers. Implements ``rostra.common.rpc.channels.Connector``.

    The ports of separate roles have their own method, because client nodes, with a client's certificate, have such ports too.
    """

    def __init__(self, certificates: ProcessCertificates, names: CertificateNames) -> None:
        self._certificates = certificates
        self._names = names
        self._peers: dict[tuple[str, bool], _Peer] = {}
        certificates.when_changed.append(self._renew)

    def expect(self, names: CertificateNames) -> None:
        """Sets the names, once a process without a configured datacenter has learned it from its gossip."""
        if names != self._names:
            self._names = names
            for (_, at_role_listener), peer in self._peers.items():
                if not at_role_listener:
                    peer.expect(names.server)

    def connect(self, target: str) -> aio.Channel:
        """Opens a channel to a server, without TLS if no CA is configured. If the server then requires TLS, that is logged."""
        return self._channel(target, at_role_listener=False)

    def connect_to_role_listener(self, target: str) -> aio.Channel:
        """Like ``connect``, for the role listener of a server or a client."""
        return self._channel(target, at_role_listener=True)

    async def close(self) -> None:
        """Cancels running checks. The callers of ``connect`` close their channels."""
        checks = [peer.check for peer in self._peers.values() if peer.check is not None]
        for check in checks:
            check.cancel()
        await asyncio.gather(*checks, return_exceptions=True)

    def _channel(self, target: str, *, at_role_listener: bool) -> aio.Channel:
        if target.startswith("unix:") or ":" not in target:
            return connect(target)
        peer = self._peers.setdefault((target, at_role_listener), _Peer(self._names.server))
        channel = RenewableChannel(partial(self._open, target, peer), partial(self._start_check, target, peer, at_role_listener))
        peer.channels.add(channel)
        return channel

    def _open(self, target: str, peer: _Peer) -> aio.Channel:
        own = self._certificates.internal_rpc
        return connect(target) if own is None else connect(target, channel_credentials(own.material), peer.name)

    def _start_check(self, target: str, peer: _Peer, at_role_listener: bool) -> None:
        if peer.check is None or peer.check.done():
            allowed = (self._names.server, *((self._names.client,) if at_role_listener else ()))
            peer.check = asyncio.get_running_loop().create_task(self._check(target, peer, allowed), name=f"check {target}")

    async def _check(self, target: str, peer: _Peer, allowed: Sequence[str]) -> None:
        if host := host_name(target):
            await _follow_name(host, peer)
        own = self._certificates.internal_rpc
        finding = await check_peer(target, own.material if own is not None else None)
        is_checked = own is not None and own.settings.verify_server_hostname and any(allowed)
        name, reason = _evaluate(finding, allowed if is_checked else (peer.name, *finding.names))
        if reason and reason != peer.logged_reason:
            log.warning("failed to establish a TLS connection", extra={"to": target, "reason": reason})
        peer.logged_reason = reason
        for channel in peer.channels:
            channel.refusal = reason
        if name:
            peer.expect(name)

    def _renew(self) -> None:
        for peer in self._peers.values():
            for channel in tuple(peer.channels):
                channel.renew()


async def _follow_name(host: str, peer: _Peer) -> None:
    """Replaces the channels if the name has new addresses. The name of a stopped container does not resolve at all, and gRPC then
    waits up to two minutes between lookups."""
    try:
        found = await asyncio.get_running_loop().getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except OSError, UnicodeError:
        found = []
    before, peer.addresses = peer.addresses, {str(each[4][0]) for each in found}
    if peer.addresses - before:
        for channel in tuple(peer.channels):
            channel.renew()


def _evaluate(finding: PeerFinding, allowed: Sequence[str]) -> tuple[str, str]:
    """Returns the name to expect in the certificate and the reason for a failed connection. At least one of them is empty."""
    if not finding.names:
        return "", finding.reason
    covered = [name for name in allowed if name in finding.names or f"any.{name.partition('.')[2]}" in finding.names]
    if covered:
        return covered[0], ""
    return "", f"the peer's certificate is valid for {', '.join(finding.names)}, not for {' or '.join(allowed)} (verify_server_hostname)"
