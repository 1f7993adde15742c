"""Tells apart the applications that use the same service or check ID on the shared virtual node. Pure.

Only a registration contains the application's address. A later request has just an ID and a *sender*: its source address, which may be
that of a proxy. An application whose registration was refused must not change the instance that has its ID. Its shutdown would deregister
a live instance, and its heartbeats would keep a dead one passing. The leader keeps these records in memory.
"""

from collections import OrderedDict
from typing import Final

from msgspec import Struct

from rostra.catalog.store.store import fold
from rostra.common.model.catalog import Service

MAX_INSTANCES: Final = 100_000
MAX_REFUSED: Final = 256
"""Maximum number of refused addresses for one instance."""


class _Addresses(Struct, gc=False):
    """The senders of one instance."""

    create_index: int
    """Identifies the instance, because a successor may have the same ID."""
    own: str = ""
    """The last sender of an accepted registration or heartbeat. Empty if there was none under this leader."""
    refused: tuple[str, ...] = ()
    """The addresses of the refused applications, the oldest first."""


class Senders:
    """The senders of the instances on the shared node. The least recently used instances are forgotten first."""

    def __init__(self) -> None:
        self._instances: OrderedDict[str, _Addresses] = OrderedDict()

    def note_accepted(self, instance: Service, sender: str) -> None:
        """Records the sender of the instance's own registration or heartbeat."""
        addresses = self._of(instance)
        addresses.own = sender
        if sender in addresses.refused:
            addresses.refused = tuple(each for each in addresses.refused if each != sender)

    def note_refused(self, instance: Service, address: str, sender: str, *, sends_heartbeats: bool) -> None:
        """Records that an application with this address and sender was refused because it wanted an ID of the instance.

        A sender that the instance has too is a proxy, and is not recorded. If the instance ``sends_heartbeats`` but its sender is unknown,
        only the address is recorded, because refusing the instance's own heartbeats would remove it from discovery.
        """
        addresses = self._of(instance)
        new = (address, sender) if addresses.own or not sends_heartbeats else (address,)
        refused = dict.fromkeys(each for each in (*addresses.refused, *new) if each not in ("", addresses.own, instance.address))
        addresses.refused = tuple(refused)[-MAX_REFUSED:]

    def is_refused(self, instance: Service, sender: str) -> bool:
        addresses = self._instances.get(fold(instance.id))
        return addresses is not None and addresses.create_index == instance.create_index and sender in addresses.refused

    def _of(self, instance: Service) -> _Addresses:
        key = fold(instance.id)
        addresses = self._instances.get(key)
        if addresses is None or addresses.create_index != instance.create_index:
            addresses = self._instances[key] = _Addresses(instance.create_index)
        self._instances.move_to_end(key)
        if len(self._instances) > MAX_INSTANCES:
            self._instances.popitem(last=False)
        return addresses
