"""Resolves a name in the process that has the node's DNS port. The gateway's own DNS may have other data, or another token."""

from __future__ import annotations

from rostra.agent.node.node import Node
from rostra.agent.node.relay import TOO_LATE
from rostra.common.model.dns_lookups import TIMEOUT, DnsLookups, DnsName, DnsResult
from rostra.v1.processes_pb2 import ProcessOrder


class NodeLookups(DnsLookups):
    """``own`` stands in if no other process has the dns role, or if none can be asked, as with an older version."""

    def __init__(self, node: Node, own: DnsLookups) -> None:
        self._node = node
        self._own = own

    def parse(self, name: str) -> DnsName:
        return self._own.parse(name)

    async def resolve(self, name: str) -> DnsResult:
        """Of several processes, the best result counts: one that starts beside another takes no queries before it is ready."""
        others = {each.name for each in self._node.processes() if "dns" in each.roles and each.state.is_up}
        if "dns" in self._node.own.roles or not others:
            return await self._own.resolve(name)
        outcomes = await self._node.order(ProcessOrder(dns_name=name))
        found = [each.dns for each in outcomes.done.values() if each.HasField("dns")]
        if results := [DnsResult(each.code, each.answered, each.reason) for each in found]:
            return max(results, key=lambda each: (each.answered, not each.is_failure))
        if all(outcomes.missed.get(each) == TOO_LATE for each in others):
            return DnsResult(TIMEOUT, reason="the dns process does not respond")
        return await self._own.resolve(name)
