"""Selects the gRPC channel to each role: in-process, or to the role's configured address (docs/design/channels.md).

No other module decides this. Calls to another process can carry the expected cluster and recipient, so that a wrong process at that address
refuses them. The *addressee* is that recipient: a role and its node. An *upstream* is a catalog that the views can connect to.
"""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import cast

from grpc import aio
from msgspec.structs import replace

from rostra.agent.tls.certificates import ProcessCertificates
from rostra.agent.tls.channel import RenewableChannel
from rostra.agent.tls.connector import CertificateNames, SecureConnector
from rostra.common.listener.addressee import AddressedChannel, Addressee
from rostra.common.role_clients.held import Fallback, HeldChannel
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.config import Settings
from rostra.config.roles import SERVER_ROLES
from rostra.views.failover.upstreams import FixedUpstreams, Upstream, Upstreams


class Wiring:
    """Channels to the roles, in this process or at the addresses in ``settings``. Each channel is created once."""

    def __init__(self, settings: Settings, certificates: ProcessCertificates) -> None:
        self.handlers = Handlers()
        self.certificates = certificates
        self.connector = SecureConnector(certificates, CertificateNames.of(settings.identity.datacenter, settings.dns.domain))
        self.in_process = InProcessChannel(self.handlers)
        self._settings = settings
        self._held: dict[str, HeldChannel] = {}
        self._addressed: dict[str, AddressedChannel] = {}
        self._datacenter_connectors: dict[str, SecureConnector] = {}
        self._channels: dict[tuple[str, bool], aio.Channel] = {}
        self._cluster: Callable[[], str] = str

    def follow_cluster(self, source: Callable[[], str]) -> None:
        """Sets the function that returns this node's cluster ID."""
        self._cluster = source

    def cluster(self) -> str:
        """Returns the cluster ID that the node's gossip process has pinned (stored as the only one to accept), or an empty string. Every
        call to another role carries it."""
        return self._cluster()

    def use_servers(self) -> Settings:
        """Switches to finding the catalogs by gossip, and returns the settings that apply from now on.

        Called in a single-role process whose node turns out to be a client agent. Nothing changes if the data directory has the socket of a
        catalog, which on a client is a read-only one (an observer).
        """
        roles = self._settings.roles
        if len(roles.catalog) == 1 and SERVER_ROLES.isdisjoint(roles.run) and not Path(roles.catalog[0].removeprefix("unix:")).exists():
            self._settings = replace(self._settings, roles=replace(roles, catalog=(), catalog_by_gossip=True))
        return self._settings

    def is_here(self, role: str) -> bool:
        """Whether the role runs in this process."""
        return role in self._settings.roles.run

    def addresses(self, role: str) -> Sequence[str]:
        """Returns the configured addresses of a role in another process."""
        found: tuple[str, ...] = getattr(self._settings.roles, role)
        return found

    def reaches(self, role: str) -> bool:
        """Whether the role runs in this process or has an address."""
        return self.is_here(role) or bool(self.addresses(role))

    def channel(self, role: str) -> aio.Channel:
        """Returns the channel to the role in this process, else to its first address. If the role has neither, calls on the channel fail as
        for an unknown service."""
        addresses = self.addresses(role)
        if self.is_here(role) or not addresses:
            return self.in_process
        return self._addressed_channel(role)

    def address_to(self, addressee: Addressee) -> None:
        """Marks later calls to the addressee's role with their intended recipient, so that any other process refuses them."""
        self._addressed_channel(addressee.role).address_to(addressee)

    def unaddressed(self, role: str) -> aio.Channel:
        """Returns the channel to the role's first address, without the check of the recipient."""
        return self.channel_at(role, self.addresses(role)[0])

    def reconnect(self, role: str) -> None:
        """Makes the next call to the role resolve its name again."""
        if isinstance(channel := self.unaddressed(role), RenewableChannel):
            channel.renew()

    def _addressed_channel(self, role: str) -> AddressedChannel:
        if role not in self._addressed:
            self._addressed[role] = AddressedChannel(self.unaddressed(role), self.cluster)
        return self._addressed[role]

    def held(self, role: str, stand_in: Fallback | None = None) -> aio.Channel:
        """Like ``channel``, but calls wait while the role's process is being replaced. Used for the requests of clients.

        ``stand_in`` serves the calls while the role is not deployed.
        """
        channel, hold_s = self.channel(role), self._settings.server.rpc_hold_timeout_s
        if stand_in is not None:
            return cast("aio.Channel", HeldChannel(channel, role, hold_s, stand_in))
        if channel is self.in_process:
            return channel
        if role not in self._held:
            self._held[role] = HeldChannel(channel, role, hold_s)
        return cast("aio.Channel", self._held[role])

    def catalogs(self) -> Upstreams:
        """Returns the configured catalogs for the views. A client agent finds its catalogs by gossip instead."""
        if self.is_here("catalog"):
            return FixedUpstreams([Upstream("in-process", self.in_process)])
        if len(addresses := self.addresses("catalog")) == 1:
            return FixedUpstreams([Upstream(addresses[0], self.channel("catalog"))])
        return FixedUpstreams([Upstream(each, AddressedChannel(self.channel_at("catalog", each), self.cluster)) for each in addresses])

    def connect_to_datacenter(self, address: str, datacenter: str) -> aio.Channel:
        """Returns a channel to a server of another datacenter, whose certificate names that datacenter."""
        if datacenter not in self._datacenter_connectors:
            self._datacenter_connectors[datacenter] = SecureConnector(
                self.certificates, CertificateNames.of(datacenter, self._settings.dns.domain)
            )
        return self._datacenter_connectors[datacenter].connect(address)

    def socket(self, path: Path) -> aio.Channel:
        """Returns a channel to the socket of a role in the data directory."""
        return self.channel_at("", f"unix:{path}")

    def channel_at(self, role: str, address: str) -> aio.Channel:
        """Returns the channel to a role at this address."""
        is_server_role = role in SERVER_ROLES
        if (address, is_server_role) not in self._channels:
            connect = self.connector.connect if is_server_role else self.connector.connect_to_role_listener
            self._channels[address, is_server_role] = connect(address)
        return self._channels[address, is_server_role]

    async def close(self) -> None:
        """Closes every channel."""
        for connector in (self.connector, *self._datacenter_connectors.values()):
            await connector.close()
        await self.in_process.close()
        for channel in self._channels.values():
            await channel.close()
