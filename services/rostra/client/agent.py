"""Services and checks of the agent's own node."""

import json
from dataclasses import replace
from typing import Final

from rostra.client.arguments import checked
from rostra.client.errors import Refused
from rostra.client.http import Http, path_of
from rostra.client.values import CheckResult, Service, Status

NEEDS_ADDRESS: Final = "agentless.client_address"
"""The setting that a gateway replica (a gateway without an agent of its own) names when it rejects a service without an address."""


class Agent:
    """``client.agent``. What is registered here stays with this agent: it runs the checks, and keeps the catalog up to date."""

    def __init__(self, http: Http) -> None:
        self._http = http

    @checked
    async def register(self, service: Service, *, timeout: float | None = None) -> None:
        """Registers the instance, or replaces the one with the same ID, with all its checks. If a gateway replica requires an address and
        the service has none, the local address of the connection is used."""
        try:
            await self._register(service, timeout)
        except Refused as error:
            if error.status != 400 or NEEDS_ADDRESS not in str(error) or service.address or not self._http.local_address:
                raise
            await self._register(replace(service, address=self._http.local_address), timeout)

    async def _register(self, service: Service, timeout: float | None) -> None:
        query = {"replace-existing-checks": "true"}
        await self._http.request(
            "PUT", path_of("agent", "service", "register"), query, json.dumps(service.to_json()).encode(), timeout=timeout
        )

    @checked
    async def deregister(self, service_id: str, *, timeout: float | None = None) -> None:
        """Removes the instance with its checks. Does nothing if there is none."""
        await self._http.request("PUT", path_of("agent", "service", "deregister", service_id), timeout=timeout, accepted=(200, 404))

    @checked
    async def report(self, check_id: str, status: Status, output: str = "", *, timeout: float | None = None) -> None:
        """Reports the result of a check with a ``ttl``. Raises ``Refused`` if the agent does not know the check, as after a restart that
        lost it: register again."""
        body = json.dumps({"Status": status, "Output": output}).encode()
        await self._http.request("PUT", path_of("agent", "check", "update", check_id), body=body, timeout=timeout)

    @checked
    async def maintain(self, service_id: str, *, is_on: bool, reason: str = "", timeout: float | None = None) -> None:
        """Enables or disables maintenance mode, which hides the instance from discovery without removing it."""
        query = {"enable": "true" if is_on else "false", "reason": reason}
        await self._http.request("PUT", path_of("agent", "service", "maintenance", service_id), query, timeout=timeout)

    @checked
    async def services(self, *, timeout: float | None = None) -> dict[str, Service]:
        """Returns the instances of this node by ID, without their checks."""
        response = await self._http.request("GET", path_of("agent", "services"), timeout=timeout)
        return {service.id: service for service in response.each(Service.from_json)}

    @checked
    async def checks(self, *, timeout: float | None = None) -> dict[str, CheckResult]:
        """Returns the checks of this node by ID."""
        response = await self._http.request("GET", path_of("agent", "checks"), timeout=timeout)
        return {check.id: check for check in response.each(CheckResult.from_json)}
