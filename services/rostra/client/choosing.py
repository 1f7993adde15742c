"""Client-side load balancing: chooses a healthy instance of a service, for ``client.health.choose`` and the httpx transports.

The instances of each service are cached, and a watch keeps the cache up to date (see ``watched_cache``). A watch is a background loop of
blocking queries.
"""

import random
import time
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from itertools import accumulate

from rostra.client.connection import RawResponse
from rostra.client.errors import NotFound
from rostra.client.http import Http, path_of
from rostra.client.values import CRITICAL, Instance, Known
from rostra.client.watched_cache import WatchedCache, WatchedValue
from rostra.client.watching import Watcher

type Endpoint = tuple[str, int]
"""The address and the port of an instance. The worker processes of one server share them."""


def watch_service(http: Http, service: str, tag: str) -> Watcher:
    return Watcher(http, path_of("health", "service", service), {"tag": tag} if tag else {})


def instances_in(response: RawResponse, *, only_healthy: bool) -> tuple[Instance, ...]:
    return tuple(instance for instance in response.each(Instance.from_json) if not only_healthy or instance.status != CRITICAL)


def endpoint_of(instance: Instance) -> Endpoint:
    return instance.address, instance.port


class Chooser:
    """Chooses an instance at random by weight, and avoids those that callers have reported as failed. The synchronous methods may be called
    from any thread."""

    def __init__(self, http: Http) -> None:
        self._http = http
        self._lists = WatchedCache[tuple[str, str], _HealthyInstances](
            lambda name: WatchedValue(f"instances of {name[0]}", watch_service(http, *name), _HealthyInstances.of)
        )
        self._avoided: dict[tuple[str, str], float] = {}
        """The monotonic time until which each instance is avoided, by its identity."""

    def choose_cached(self, service: str, tag: str, tried: Collection[Endpoint] = ()) -> Instance | None:
        """Returns an instance from the cached list without waiting, or None if the list is missing or empty. An endpoint in ``tried`` is
        chosen only if all have been tried."""
        found = self._lists.get_nowait((service, tag))
        return self._pick(found, tried) if found else None

    async def choose(self, service: str, tag: str, timeout: float | None) -> Instance:
        found, _ = await self._list(service, tag, timeout)
        if not found:
            hint = "; the token may not read all of them" if found.is_filtered else ""
            raise NotFound(f"no healthy instance of {service}" + (f" with the tag {tag}" if tag else "") + hint, 404)
        return self._pick(found, ())

    async def known(self, service: str, tag: str, timeout: float | None) -> Known:
        """Returns the healthy instances, and whether the list may be stale because the agent or its servers are unreachable."""
        found, is_old = await self._list(service, tag, timeout)
        return Known(found.instances, is_old)

    def instances(self, service: str, tag: str) -> Sequence[Instance]:
        """Returns the cached instances that ``choose_cached`` chooses from."""
        found = self._lists.get_nowait((service, tag))
        return found.instances if found else ()

    def avoid(self, instance: Instance, seconds: float) -> None:
        self._avoided[instance.identity] = time.monotonic() + seconds

    async def close(self) -> None:
        await self._lists.close()

    async def _list(self, service: str, tag: str, timeout: float | None) -> tuple[_HealthyInstances, bool]:
        return await self._lists.get((service, tag), self._http.timeout if timeout is None else timeout)

    def _pick(self, found: _HealthyInstances, tried: Collection[Endpoint]) -> Instance:
        if not self._avoided and not tried:
            return random.choices(found.instances, cum_weights=found.cumulative_weights)[0]
        now = time.monotonic()
        for identity, avoided_until in list(self._avoided.items()):
            if avoided_until <= now:
                self._avoided.pop(identity, None)
        untried = [instance for instance in found.instances if endpoint_of(instance) not in tried] or found.instances
        best = [instance for instance in untried if instance.identity not in self._avoided] or untried
        return random.choices(best, cum_weights=_cumulative_weights(best))[0]


@dataclass(frozen=True, slots=True)
class _HealthyInstances:
    """The healthy instances of a service. ``is_filtered`` is true if the agent omitted instances that the token may not read."""

    instances: tuple[Instance, ...]
    cumulative_weights: Sequence[int]
    is_filtered: bool

    @classmethod
    def of(cls, response: RawResponse) -> _HealthyInstances:
        instances = instances_in(response, only_healthy=True)
        return cls(instances, _cumulative_weights(instances), response.is_filtered)

    def __bool__(self) -> bool:
        return bool(self.instances)


def _cumulative_weights(instances: Sequence[Instance]) -> Sequence[int]:
    """Returns the running totals of the weights. If all weights are 0, each instance gets the same weight."""
    sums = list(accumulate(instance.weight for instance in instances))
    return sums if sums and sums[-1] else range(1, len(sums) + 1)
