"""Checks whether this node's DNS really responds: the state of its process and port, and the endpoint ``/v1/console/dns``."""

from collections.abc import Sequence
from typing import Final

import msgspec

from rostra.common.model.dns_lookups import DnsName, DnsResult
from rostra.common.model.processes import NodeProcess, ProcessState
from rostra.common.role_clients.catalog import ReadOptions
from rostra.common.taken_ports import closed_listeners
from rostra.gateway.api.base.endpoint_group import EndpointGroup
from rostra.gateway.api.base.messages import Fields
from rostra.gateway.console.hidden import hidden_from
from rostra.gateway.console.parameters import required
from rostra.gateway.http.request import Request

DOWN: Final = "down"
PORT_IN_USE: Final = "port"
_NO_RESPONSE: Final = {
    DOWN: DnsResult("NO_RESPONSE", reason="the dns role on the agent's node is down"),
    PORT_IN_USE: DnsResult("NO_RESPONSE", reason="the agent's DNS port is in use by another process"),
}


class DnsCheck(EndpointGroup):
    async def dns(self, request: Request, _options: ReadOptions) -> Fields:
        """Returns what a DNS name stands for, and whether this node resolves it.

        ``result`` is None for a name outside the domains or the requested datacenter, and if the token may not read what the name stands
        for. It never has records, because the agent's DNS token may see more than the caller.
        """
        lookups, text = self._backends.dns_lookups, required(request.parameters, "name")
        name, result = DnsName("outside") if lookups is None else lookups.parse(text), None
        hidden = hidden_from(request, **{name.kind: name.subject}) if name.subject else []
        is_requested = name.datacenter.lower() == (self._remote_datacenter(request) or self._settings.datacenter).lower()
        if lookups is not None and is_requested and name.kind != "outside" and not hidden:
            result = _NO_RESPONSE.get(dns_outage(self._backends.processes())) or await lookups.resolve(text)
        return {
            **msgspec.structs.asdict(name),
            "node": "" if hidden_from(request, node=self._settings.node_name) else self._settings.node_name,
            "is_remote": name.datacenter.lower() not in ("", self._settings.datacenter.lower()),
            "domains": [each.strip(".") for each in self._settings.domains if each.strip(".")],
            "result": result and {**msgspec.structs.asdict(result), "failed": result.is_failure},
            "hidden": hidden,
        }


def dns_service(processes: Sequence[NodeProcess]) -> str:
    """Returns the state of this node's DNS: ``running``, ``down`` or ``unknown``."""
    if dns_outage(processes):
        return DOWN
    return "running" if any("dns" in each.roles and each.state.is_up for each in processes) else "unknown"


def dns_outage(processes: Sequence[NodeProcess]) -> str:
    """Returns ``DOWN`` or ``PORT_IN_USE`` if it is known that no query reaches this node's DNS, and otherwise an empty string."""
    serving = [each for each in processes if "dns" in each.roles]
    if running := [each for each in serving if each.state.is_up]:
        return PORT_IN_USE if all("DNS port" in closed_listeners(each.troubles) for each in running) else ""
    return DOWN if serving and all(each.state is not ProcessState.UNKNOWN for each in serving) else ""
