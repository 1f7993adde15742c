"""Decides whose tags win if a service has ``enable_tag_override``, and the catalog has other tags than this node. Does no I/O.

The catalog's tags win only after it has received the registered tags from this node (a *delivery*). Only then can a difference be another
client's override.

The agent also remembers the tag sets that newer registrations have replaced, because a restore can bring one back. If ``local/tags.json``
is missing, the catalog's tags win once. An override is reverted if it exactly matches a replaced tag set and the node fails or recovers
within the same sync interval.
"""

import zlib
from typing import Final

from msgspec import Struct

from rostra.common.model.catalog import Service
from rostra.common.model.topics import SEPARATOR
from rostra.local.core import LocalState

MAX_REPLACED: Final = 4096
"""Maximum number of replaced sets of tags that are remembered, of all services together. The oldest one is forgotten first."""


class Delivery(Struct, frozen=True):
    """Records that the catalog has received the tags ``registered``. At the log index ``index``, it had the tags ``shown``: the same ones,
    or an override."""

    registered: tuple[str, ...]
    shown: tuple[str, ...]
    index: int


class Deliveries(Struct):
    """What must survive a restart. ``by_service`` is by ID in lower case. ``replaced`` has a digest of each set of tags that a service had
    before a newer registration, the oldest first."""

    by_service: dict[str, Delivery] = {}
    replaced: list[int] = []


class TagOverrides:
    """Tracks the deliveries for the services of ``state``."""

    def __init__(self, state: LocalState) -> None:
        self._state = state
        self._known = Deliveries()
        self._has_changed = False

    def restore(self, stored: Deliveries | None) -> None:
        """Restores what the last run has stored. None is for an old directory without the file: the catalog's tags then win."""
        if stored is not None:
            self._known = stored
            return
        self._has_changed = True
        for service in self._state.services().values():
            self.delivered(service, 0)

    def take_changed(self) -> Deliveries | None:
        """Returns what to store, or None if it has not changed since the last call."""
        has_changed, self._has_changed = self._has_changed, False
        return self._known if has_changed else None

    def on_local_service(self, service_id: str, local: Service | None) -> None:
        """Forgets the delivery if the service has new tags or was removed. ``service_id`` is in lower case, and ``local`` is the current
        service."""
        delivery = self._known.by_service.get(service_id)
        if delivery is None or (local and local.enable_tag_override and self._state.registered_tags(local.id) == delivery.registered):
            return
        del self._known.by_service[service_id]
        replaced_now = dict.fromkeys(_digest(service_id, tags) for tags in (delivery.registered, delivery.shown))
        self._known.replaced = [*(each for each in self._known.replaced if each not in replaced_now), *replaced_now][-MAX_REPLACED:]
        self._has_changed = True

    def delivered(self, service: Service, index: int) -> None:
        """Records that the catalog has the tags of ``service`` at ``index``. Ignores a service that was changed meanwhile."""
        if not service.enable_tag_override or self._state.service(service.id) is not service:
            return
        delivery = Delivery(self._state.registered_tags(service.id), service.tags, index)
        if self._known.by_service.get(service.id.lower()) != delivery:
            self._known.by_service[service.id.lower()] = delivery
            if (digest := _digest(service.id, service.tags)) in self._known.replaced:
                self._known.replaced.remove(digest)
            self._has_changed = True

    def compare(self, remote: Service, member_index: int) -> None:
        """Adopts the tags of the catalog's entry if they are an override. ``member_index`` is the modify index of the node's
        ``serfHealth``."""
        local = self._state.service(remote.id)
        self.on_local_service(remote.id.lower(), local)
        delivery = self._known.by_service.get(remote.id.lower())
        if local is None or delivery is None:
            return
        # If a backup was restored or the log was rolled back, the catalog may have tags that a newer registration has replaced. They are no
        # override. A restore shows in the index of serfHealth: it writes every record anew, which no override does. A rollback shows in an
        # index that is lower than the delivery's.
        may_be_restored = member_index > delivery.index or remote.modify_index < delivery.index
        if not (may_be_restored and _digest(remote.id, remote.tags) in self._known.replaced):
            self._state.override_tags(remote.id, remote.tags)
            self.delivered(self._state.service(remote.id) or local, max(remote.modify_index, member_index))


def _digest(service_id: str, tags: tuple[str, ...]) -> int:
    return zlib.crc32(SEPARATOR.join((service_id.lower(), *tags)).encode(errors="replace"))
