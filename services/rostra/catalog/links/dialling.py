"""The interfaces through which the catalog contacts the provider of a link, which is the other cluster that this one reads.

The agent implements them, in ``rostra.agent.admission.link_dialler``.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import Protocol

from grpc import aio

from rostra.common.admission.invitation import LinkInvite
from rostra.common.model.addresses import host_port
from rostra.common.model.links import ClusterLink


class LinkSession(Protocol):
    """One catalog's certificate for one link. It is kept only in memory."""

    generation: int
    """Counts the changes of the certificate and of the trusted CAs; 0 until the first certificate."""

    async def report(self, link: ClusterLink, *, is_quiet: bool) -> ClusterLink:
        """Sends the link's periodic report, and returns the link with the provider's current CAs and addresses.

        With ``is_quiet``, the provider does not record the report. Raises ``PermissionDenied`` if the provider refuses the link, and
        another ``RostraError`` for any other failure.
        """

    def connect(self, address: str) -> aio.Channel:
        """Opens a channel to a server of the provider. It adds no metadata to calls. Raises ``NoPath`` without a certificate."""


class Dialler(Protocol):
    """Contacts the admission ports of providers."""

    def is_keyword(self, name: str) -> bool:
        """Whether DNS would read this label as something other than a datacenter."""

    async def redeem(
        self, invite: LinkInvite, name: str, hosts: Sequence[str], replaced: ClusterLink | None, before_use: Callable[[], Awaitable[None]]
    ) -> ClusterLink:
        """Creates a link: verifies the provider, awaits ``before_use``, and redeems the invitation for a new key.

        If the link replaces one, the CAs of ``replaced`` must also verify the provider. Each error says whether the invitation has been
        used up.
        """

    def session(self, on_failure: Callable[[], None]) -> LinkSession:
        """Creates a session. It calls ``on_failure`` when one of its channels cannot connect."""


def at_hosts(announced: Sequence[str], hosts: Sequence[str]) -> tuple[str, ...]:
    """Returns the addresses to dial: each announced port at each of ``hosts``, or the announced addresses if there are no hosts."""
    ports = dict.fromkeys(address.rpartition(":")[2] for address in announced)
    return tuple(host_port(host, port) for host in hosts for port in ports) or tuple(announced)
