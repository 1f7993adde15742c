"""Healthy instances of services."""

from collections.abc import AsyncIterator

from rostra.client.arguments import checked
from rostra.client.choosing import Chooser, instances_in, watch_service
from rostra.client.http import Http, path_of
from rostra.client.values import CheckResult, Instance, Known, ServiceChange
from rostra.client.watching import difference


class Health:
    """``client.health``. An instance is healthy if none of its checks, nor of its node's, is critical. With a ``tag``, only instances that
    have it are found."""

    def __init__(self, http: Http, chooser: Chooser) -> None:
        self._http = http
        self._chooser = chooser

    @checked
    async def instances(
        self, service: str, *, tag: str = "", only_healthy: bool = True, stale: bool = False, timeout: float | None = None
    ) -> tuple[Instance, ...]:
        """Returns the current instances, or an empty tuple if there are none. A ``stale`` read needs no leader, and may be outdated."""
        query = ({"tag": tag} if tag else {}) | ({"stale": ""} if stale else {})
        response = await self._http.request("GET", path_of("health", "service", service), query, timeout=timeout)
        return instances_in(response, only_healthy=only_healthy)

    @checked
    async def choose(self, service: str, *, tag: str = "", timeout: float | None = None) -> Instance:
        """Returns one healthy instance, chosen at random by weight. Only the first call for a service queries the agent: a watch, which all
        callers share, keeps the list up to date. While the agent or its servers are unreachable, the last known list is used (see
        ``known``). Raises ``NotFound`` if there is no healthy instance."""
        return await self._chooser.choose(service, tag, timeout)

    @checked
    async def known(self, service: str, *, tag: str = "", timeout: float | None = None) -> Known:
        """Returns the list that ``choose`` uses, and whether it is stale because the agent or its servers are unreachable."""
        return await self._chooser.known(service, tag, timeout)

    @checked
    async def avoid(self, instance: Instance, seconds: float = 10.0) -> None:
        """Reports that an instance failed: ``choose`` prefers others for that long."""
        self._chooser.avoid(instance, seconds)

    @checked
    async def watch(self, service: str, *, tag: str = "", only_healthy: bool = True) -> AsyncIterator[ServiceChange]:
        """Yields the current instances, then each change, indefinitely. If the agent is unreachable, it waits and resumes with what has
        changed."""
        watcher = watch_service(self._http, service, tag)
        last: dict[tuple[str, str], Instance] | None = None
        while True:
            response = await watcher.next()
            now = {instance.identity: instance for instance in instances_in(response, only_healthy=only_healthy)}
            if now != last:
                added, updated, removed = difference(last or {}, now)
                last = now
                yield ServiceChange(tuple(now.values()), added, updated, removed, response.index)

    @checked
    async def checks(self, service: str, *, timeout: float | None = None) -> tuple[CheckResult, ...]:
        """Returns the checks of all instances of the service, without those of their nodes."""
        response = await self._http.request("GET", path_of("health", "checks", service), timeout=timeout)
        return response.each(CheckResult.from_json)
