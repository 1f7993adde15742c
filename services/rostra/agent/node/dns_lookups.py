"""Resolves a name for ``rostra explain`` in the process that serves the node's DNS port.

The gateway has a DNS service too, but that may have other data or another token.
"""

from rostra.agent.node.node import Node
from rostra.agent.node.relay import ORDER_TIMED_OUT
from rostra.common.model.dns_lookups import TIMEOUT, DnsLookups, DnsName, DnsResult
from rostra.v1.processes_pb2 import ProcessOrder


class NodeLookups(DnsLookups):
    """Sends lookups to the node's DNS processes. Falls back to ``own`` if there are none, or if none has a result."""

    def __init__(self, node: Node, own: DnsLookups) -> None:
        self._node = node
        self._own = own

    def parse(self, name: str) -> DnsName:
        return self._own.parse(name)

    async def resolve(self, name: str) -> DnsResult:
        """Returns the best result among the DNS processes, because one that is still starting does not receive real queries yet."""
        others = {each.name for each in self._node.processes() if "dns" in each.roles and each.state.is_up}
        if "dns" in self._node.own.roles or not others:
            return await self._own.resolve(name)
        outcomes = await self._node.order(ProcessOrder(dns_name=name))
        found = [each.dns for each in outcomes.done.values() if each.HasField("dns")]
        if results := [DnsResult(each.code, each.answered, each.reason, is_alias=each.is_alias) for each in found]:
            return max(results, key=lambda each: (each.answered, not each.is_failure))
        if all(outcomes.missed.get(each) == ORDER_TIMED_OUT for each in others):
            return DnsResult(TIMEOUT, reason="the dns process is not responding")
        return await self._own.resolve(name)
