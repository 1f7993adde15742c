"""Tells the leader that this replica is connected, and which version it runs."""

from __future__ import annotations

import logging
from collections.abc import Callable

from rostra.common.beats import next_beat
from rostra.common.model.virtual_nodes import REPORT_S
from rostra.common.part import Part
from rostra.common.role_clients.agentless import AgentlessClient
from rostra.common.rpc.caller import acting_for
from rostra.errors import PermissionDenied, RostraError
from rostra.v1.common_pb2 import ConnectedReplica
from rostra.views.activity import IS_BACKGROUND

log = logging.getLogger("rostra.agent")


class Reports(Part):
    """``token`` returns the replica's own token, which it needs if it has no certificate."""

    name = "replica reports"

    def __init__(self, replica: ConnectedReplica, client: AgentlessClient, token: Callable[[], str]) -> None:
        self._replica = replica
        self._client = client
        self._token = token

    async def run(self) -> None:
        IS_BACKGROUND.set(True)
        has_warned = False
        while True:
            try:
                with acting_for(self._token()):
                    await self._client.report(self._replica)
            except PermissionDenied as error:
                if not has_warned:
                    log.warning("the servers refuse this replica's reports: give acl.tokens.agent node:read", extra={"reason": str(error)})
                has_warned = True
            except RostraError as error:
                log.debug("replica report failed", extra={"reason": str(error)})
            await next_beat(REPORT_S)
