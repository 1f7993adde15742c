"""Explains for each instance of a service whether DNS answers contain it, and if not, why.

This module reads the views, and the module ``explanations`` finds the reason for each instance. Two views are needed: the one that DNS
uses, read with the agent's DNS token, and the one that the caller's token may see.
"""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final, Protocol

from msgspec import Struct

from rostra.common.loop.time_slices import in_slices
from rostra.common.model.catalog import ServiceInstance
from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import Topic, TopicKind, instance_key
from rostra.dns.core.explanations import HIDDEN, NO_NAME, Explanation, count_resolvable, explain, has_dns_name
from rostra.dns.core.settings import DnsSettings
from rostra.dns.responder import Responder, render
from rostra.errors import Busy, NoPath, PermissionDenied, Timeout, Unavailable
from rostra.views.reader import Reader
from rostra.views.view import View

type InstanceName = tuple[str, str]
"""Node name and service ID."""


class ServiceExplanation(Struct, frozen=True):
    """The explanations for the instances of a service. ``name`` is its DNS name, or empty if it has none. ``answered`` counts all instances
    that answers can contain, not only the requested ones."""

    explanations: Sequence[tuple[InstanceName, Explanation]] = ()
    name: str = ""
    ttl_s: float = 0.0
    answered: int = 0


_NOTHING: Final = ServiceExplanation()


class DatacenterReaders(Protocol):
    """Access to the views of the other datacenters."""

    def knows(self, datacenter: str) -> bool:
        """Whether the datacenter of that name can be reached."""
        ...

    def reach(self, datacenter: str) -> Reader:
        """Returns a reader for the views of that datacenter. Raises ``NoPath``."""
        ...


class Readers(Struct, frozen=True):
    """The readers for the views of this datacenter and, if they can be reached, of the other datacenters."""

    local: Reader
    remote: DatacenterReaders | None = None

    def of(self, datacenter: str) -> Reader:
        """Returns the reader for a datacenter, or for this one if the name is empty. Raises ``NoPath``."""
        if not datacenter:
            return self.local
        if self.remote is None:
            raise NoPath
        return self.remote.reach(datacenter)


class Explainer:
    """Explains the instances that the caller may see.

    ``responder`` serves this datacenter, and ``responder_for`` returns the responder of another one. ``for_answers`` reads the views that
    DNS answers use, and ``for_callers`` reads with the permissions of the caller.
    """

    def __init__(self, responder: Responder, responder_for: Callable[[str], Responder], for_answers: Readers, for_callers: Readers) -> None:
        self._responder = responder
        self._responder_for = responder_for
        self._for_answers = for_answers
        self._for_callers = for_callers
        self._lock = asyncio.Lock()
        """Allows one explanation at a time. A page of the web console requests up to 50, and each would take time in every iteration of the
        event loop."""

    async def explain(self, service: str, instances: Sequence[InstanceName] = (), datacenter: str = "") -> ServiceExplanation:
        """Explains ``instances``, or all of them. An instance that does not exist here is missing in the result. Raises ``RostraError`` if
        the views cannot be read."""
        if datacenter.lower() == self._responder.settings.datacenter.lower():
            datacenter = ""
        responder = self._responder_for(datacenter) if datacenter else self._responder
        reader, settings, zone = self._for_callers.of(datacenter), responder.settings, responder.core.zones[0]
        name = service.lower()
        topic = Topic(TopicKind.SERVICE, name)
        (visible,) = await _read(reader, topic, settings=settings)
        if not len(visible):
            return _NOTHING
        try:
            (view,) = await _read(self._for_answers.of(datacenter), topic, settings=settings)
        except PermissionDenied:  # the agent's DNS token is unknown, so DNS sees no instance; the caller is not at fault
            view = View(topic)
        async with self._lock:
            # Converts the instances to DNS records in short slices, and caches them in the view.
            await render(view, zone.instance)
            # Called only to fill the view's cache before the pause below.
            count_resolvable(view, zone, visible)
            await asyncio.sleep(0)  # for thousands of instances, both this and the first explanation take some milliseconds
            if len(view) and not has_dns_name(service, settings.datacenter):
                return ServiceExplanation([(each, NO_NAME) for each, _ in _find(visible, instances)])
            found = []
            async for each, key in in_slices(_find(visible, instances)):
                known = view.get(key)
                found.append((each, HIDDEN if known is None else explain(known, view, zone, settings)))
            labels = (name, "service", datacenter, settings.domain.strip("."))
            return ServiceExplanation(
                found, ".".join(filter(None, labels)).lower(), zone.service_ttl_s(name), count_resolvable(view, zone, visible)
            )


async def _read(reader: Reader, *topics: Topic, settings: DnsSettings) -> Sequence[View]:
    """Returns the views, as fresh as the leader if there is one, because callers usually want to understand a change that they have just
    seen."""
    if reader.contact.known_leader:
        with suppress(Unavailable, Timeout, Busy):
            return (await reader.read(topics, Consistency.DEFAULT, timeout_s=settings.view_timeout_s)).views
    return (await reader.read(topics, Consistency.STALE, timeout_s=settings.view_timeout_s)).views


def _find(visible: View, instances: Sequence[InstanceName]) -> list[tuple[InstanceName, str]]:
    """Returns those of the instances that exist in a view, or all if ``instances`` is empty, with the keys of their entries."""
    entries = [visible.get(instance_key(*each)) for each in instances] if instances else visible.entries()
    values = [(entry.value, entry.key) for entry in entries if entry is not None]
    return [((value.node.name, value.service.id), key) for value, key in values if isinstance(value, ServiceInstance)]
