"""Detects that ``-gossip``, ``-consensus``, ``-catalog`` or ``-local`` points to the wrong role, node or cluster.

Each call carries its intended recipient (an ``Addressee``), and any other process refuses it. A mismatch at startup stops this process. A
later one is usually reported as a trouble in ``rostra status`` (docs/design/processes.md#identity-checks).
"""

import asyncio
import logging
from collections.abc import Collection

from grpc import aio

from rostra.agent.housekeeping import next_round
from rostra.agent.layout.identity_rules import STALE_NAME_S
from rostra.agent.layout.missing_flags import RESPONSE_TIMEOUT_S
from rostra.agent.wiring import Wiring
from rostra.common.listener.addressee import AddressedChannel, Addressee, describe_node, reached_instead
from rostra.common.model.identity import Identity
from rostra.common.model.troubles import OWN_DIRECTORY
from rostra.common.part import Part
from rostra.common.rpc.health import is_serving
from rostra.common.rpc.targets import UNIX, host_name
from rostra.common.telemetry import troubles
from rostra.config import Settings
from rostra.errors import RostraError

log = logging.getLogger("rostra.agent")


def addressees(settings: Settings, identity: Identity, given: Collection[str]) -> list[Addressee]:
    """Returns the expected recipient at each configured address. ``given`` has the configuration keys that the user has set."""
    roles, found = settings.roles, []
    for role in ("gossip", "consensus", "catalog", "local"):
        if f"upstreams.{role}" not in given or not getattr(roles, role):
            continue
        # True if the role may belong to any node. An observer is a read-only catalog, which can follow any server's consensus.
        may_be_foreign = role == "consensus" and (roles.observer or not identity.server)
        if role == "catalog" and "consensus" not in roles.run:
            if len(roles.catalog) > 1:  # the views fail over between them
                continue
            may_be_foreign = not (identity.server and "gossip" in roles.run)
        if may_be_foreign:
            found.append(Addressee(role))
        elif "gossip" in (role, *roles.run):
            found.append(_by_name(role, identity))
        else:
            found.append(Addressee(role, identity.id))
    return found


class WrongFlag(Part):
    """Checks the address of one role. It must start before the stream on which this process reports to gossip (``Link``), so that a
    misconfigured process is not announced."""

    def __init__(self, wiring: Wiring, identity: Identity, addressee: Addressee) -> None:
        self.name = f"check of -{addressee.role}"
        self._wiring = wiring
        self._identity = identity
        self._role = addressee.role
        self._address = wiring.addresses(self._role)[0]
        self._is_name = bool(host_name(self._address))
        self._is_confirmed = self._role == "gossip"  # NodeIdentity checks that flag
        """Whether the flag has led to the right process. A later mismatch is then the fault of the other process or of DNS."""
        self._checked_cluster = wiring.cluster()
        """The cluster ID that the last successful probe carried."""
        self._wrong_since: float | None = None
        self._has_other_id = False
        """Whether the flag has led to a process with this node's name but another ID. One of the two is about to adopt gossip's ID."""
        wiring.address_to(addressee)

    async def start(self) -> None:
        while not self._is_confirmed:
            await self._probe()
            if self._wrong_since is None or self._has_other_id:
                return
            await asyncio.sleep(RESPONSE_TIMEOUT_S)

    async def run(self) -> None:
        """Keeps probing the address. A TCP address is probed forever, because gRPC would otherwise stay connected to the wrong host."""
        while not (self._is_confirmed and self._address.startswith(UNIX)):
            await next_round()
            await self._probe()
        await asyncio.Event().wait()  # a part that returns stops the process

    async def _probe(self) -> None:
        cluster = self._wiring.cluster()
        try:
            await is_serving(self._wiring.channel(self._role), timeout_s=RESPONSE_TIMEOUT_S)
        except aio.AioRpcError as error:
            if reached := reached_instead(error):
                self._has_other_id = await self._has_own_name()
                self._handle_mismatch(reached)
                return
        else:
            self._is_confirmed, self._checked_cluster = True, cluster
        self._wrong_since = None
        troubles.clear("wrong_service", source=self)

    async def _has_own_name(self) -> bool:
        """Whether the process at the address has this node's name, whatever its node ID."""
        channel = AddressedChannel(self._wiring.unaddressed(self._role), self._wiring.cluster)
        channel.address_to(_by_name(self._role, self._identity))
        try:
            await is_serving(channel, timeout_s=RESPONSE_TIMEOUT_S)
        except aio.AioRpcError as error:
            return not reached_instead(error)  # it may be restarting
        return True

    def _handle_mismatch(self, reached: str) -> None:
        """Stops this process or reports a trouble, after the address has led to the process that ``reached`` describes."""
        now = asyncio.get_running_loop().time()
        own = describe_node(self._identity, self._wiring.cluster())
        problem = f"-{self._role} {self._address} points to {reached}, but this process belongs to {own}"
        may_be_stale = self._has_other_id or (self._is_name and (self._wrong_since is None or now - self._wrong_since < STALE_NAME_S))
        # Streams that were opened before the cluster ID changed were not checked against it, so the process must stop.
        has_unchecked_streams = self._is_confirmed and self._checked_cluster != self._wiring.cluster()
        if has_unchecked_streams or not (self._is_confirmed or may_be_stale):
            raise RostraError(
                f"{problem}: set -{self._role} to the address of its own {self._role} role, or correct -gossip. {OWN_DIRECTORY}"
            )
        if self._wrong_since is None:
            self._wrong_since = now
            log.warning("host name resolves to the wrong process: resolving it again", extra={"reason": problem})
        troubles.report("wrong_service", f"{problem}.", source=self)
        self._wiring.reconnect(self._role)


def _by_name(role: str, identity: Identity) -> Addressee:
    return Addressee(role, identity.id, or_name=(identity.name, identity.datacenter))
