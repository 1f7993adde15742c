"""Proves from the preloaded lists that a node or service does not exist, without a request to the catalog
(docs/design/dns.md#unknown-names)."""

from collections.abc import Callable
from contextlib import suppress
from typing import Final

from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import NODES, SERVICES, Topic, TopicKind
from rostra.errors import RostraError
from rostra.views.access.callers import TokenPermissions
from rostra.views.barriers import Barrier
from rostra.views.one_shot_view import OneShotView
from rostra.views.reader import BarrierReader
from rostra.views.view import View

_LISTS: Final = {TopicKind.NODE: NODES, TopicKind.SERVICE: SERVICES}


class AbsentNames:
    """For a process that preloads the lists; any other would subscribe to them here.

    ``permissions`` returns those of the DNS token, or None while they are unknown. ``catalog_version`` returns None unless the catalog
    is on this host, responds, and has every acknowledged write.
    """

    def __init__(
        self, reader: BarrierReader, permissions: Callable[[], TokenPermissions | None], catalog_version: Callable[[], object]
    ) -> None:
        self._reader = reader
        self._permissions = permissions
        self._catalog_version = catalog_version

    def empty_view(self, topic: Topic) -> View | None:
        """Returns an empty view if the token sees no node or service with this name after every acknowledged write. Returns None if it
        may see one."""
        listed = _LISTS.get(topic.kind)
        if listed is None or (barrier := self._barrier()) is None or (permissions := self._permissions()) is None:
            return None
        try:
            reading = self._reader.peek(permissions.scope_topics((listed,)), barrier)
        except RostraError:
            return None
        if reading is None:
            return None
        (names,) = reading.views
        # A token that sees an instance also sees its service in the list, which has each spelling of the name.
        known = names if listed is NODES else names.memo("dns: names", lambda: {entry.key.lower() for entry in names.entries()})
        return None if topic.name.lower() in known else OneShotView(topic, names.history, names.index)

    def _barrier(self) -> Barrier | None:
        """Returns a barrier that needs no request. Otherwise requests one for later lookups, unless the next commit is likely to end it."""
        if self._catalog_version() is None:
            return None
        if (barrier := self._reader.immediate_barrier(Consistency.DEFAULT, 1)) is None:
            with suppress(RostraError):
                self._reader.barrier(Consistency.DEFAULT)
        return barrier
