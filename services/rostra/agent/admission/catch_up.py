"""Fetches missed cluster secrets at startup, for a server process that has its own data directory.

If the secrets were rotated while the process was down, the node's gossip process no longer trusts its certificate, and it cannot start. It
then *reports* to a server's admission port, which returns the current secrets. The *epoch* is their generation number.
"""

import asyncio
import logging
from typing import Final

from rostra.agent.admission.gossip_view import GossipView
from rostra.agent.admission.joining_node import RETRY_DELAY_S
from rostra.agent.admission.reporter import Reporter
from rostra.agent.tls.certificates import ProcessCertificates
from rostra.agent.tls.peer_check import check_peer
from rostra.common.model.identity import Identity
from rostra.common.role_clients.gossip import GossipClient
from rostra.config import Settings

log = logging.getLogger("rostra.agent")

ADVICE: Final = "if no other catalog is running, stop this process, and copy the directory admission from another process of this server"


class CatchUp:
    """Refreshes the certificate and the secrets while the process waits for the first response from gossip."""

    def __init__(self, settings: Settings, certificates: ProcessCertificates, gossip: GossipClient) -> None:
        assert certificates.internal_rpc is not None
        own = settings.identity
        identity = Identity(name=own.node_name, id=own.node_id, datacenter=own.datacenter, address="", wan_address="", server=True)
        self._own = certificates.internal_rpc
        self._gossip_address = settings.roles.gossip[0]
        self._reporter = Reporter(settings, identity, self._own, gossip, GossipView(own.datacenter), certificates.follow)
        self._has_warned = False

    async def after_failure(self) -> None:
        """Runs after a failed call to gossip. Renews an expired certificate, and fetches the secrets if TLS with gossip still fails.

        The secrets are fetched only then, because that needs a leader, and there is none while a whole cluster is starting.
        """
        await self._reporter.maintain_files()
        if not (reason := (await check_peer(self._gossip_address, self._own.material)).reason):
            return
        before = self._reporter.epoch
        await self._reporter.report()
        if self._reporter.epoch != before:
            return
        if not self._has_warned:
            log.warning(
                "cluster secrets differ from those of the gossip process, and no server has sent newer ones",
                extra={"reason": reason, "advice": ADVICE},
            )
            self._has_warned = True
        await asyncio.sleep(RETRY_DELAY_S)
