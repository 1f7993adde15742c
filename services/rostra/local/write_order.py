"""Orders a node's writes to the catalog so that a failing instance never appears healthy between two writes. Does no I/O.

- A service is written after the new check failures of its node.
- A check is removed, recovers or moves only after the changes of its former service, and after the new failures of that service and of the
  node. A check of the node waits in this way for all services that were due when it changed. It does not wait for services that become due
  later, because they could delay it indefinitely.

A *key* names the node, a service or a check, in lower case. A key is *due* if it has a change that must be sent. The *owner* of a check is
the key of its service, or ``NODE_ENTRY_KEY``. A service is its own owner. A *new failure* is a check that is not passing, and that the
catalog does not have with the same owner and an equally bad or worse status. Due services and new failures are *urgent*: other writes may
have to wait for them.
"""

import math
from collections.abc import Mapping

from rostra.common.model.catalog import Check, HealthStatus
from rostra.common.model.topics import NODE_ENTRY_KEY, node_service_key
from rostra.local.spellings import catalog_key


def owner_of(check: Check) -> str:
    return catalog_key(node_service_key(check.service_id)) if check.service_id else NODE_ENTRY_KEY


class WriteOrder:
    """Tracks the due changes that must be written before others."""

    def __init__(self) -> None:
        self._checks_in_catalog: dict[str, Check] = {}
        """The checks in the catalog. While the result of a write is unknown, the worse of its two possible states."""
        self._urgent: dict[str, dict[str, None]] = {}
        """The keys of the due services and new failures, by owner."""
        self._owners: dict[str, str] = {}
        """The owner of each key in ``_urgent``."""
        self._urgent_since: dict[str, float] = {}
        """Since when each owner has been in ``_urgent``."""
        self._changed_at: dict[str, float] = {}
        """The time of the last change of each due key."""

    def on_full_comparison(self, remote: Mapping[str, object], unknown: Mapping[str, None]) -> None:
        """Records the entries of the catalog, and the keys whose entries may differ from them."""
        self._checks_in_catalog = {key: check for key, check in self._checks_in_catalog.items() if key in unknown}
        for key, value in remote.items():
            self.maybe_written(key, value)

    def written(self, key: str, value: object) -> None:
        """Records that the catalog has ``value`` now; None: nothing."""
        self._checks_in_catalog.pop(key, None)
        self.maybe_written(key, value)

    def maybe_written(self, key: str, value: object) -> None:
        """Records a write whose result is unknown."""
        old = self._checks_in_catalog.get(key)
        if isinstance(value, Check) and (old is None or value.status.severity >= old.status.severity):
            self._checks_in_catalog[key] = value

    def update(self, key: str, local: object, remote: object, now: float, *, is_due: bool) -> None:
        """Records the state of one key. ``local`` is the entry on this node. ``remote`` is the catalog's, or None if that is missing or
        unknown."""
        if is_due:
            self._changed_at[key] = now
        else:
            self._changed_at.pop(key, None)
        owner = _owner_if_urgent(key, local, remote) if is_due else None
        former = self._owners.get(key)
        if owner == former:
            return
        if former is not None:
            del self._owners[key], self._urgent[former][key]
            if not self._urgent[former]:
                del self._urgent[former], self._urgent_since[former]
        if owner is not None:
            self._owners[key] = owner
            self._urgent.setdefault(owner, {})[key] = None
            self._urgent_since.setdefault(owner, now)

    def checks_of(self, service_id: str) -> list[str]:
        """Returns the keys of the checks that the catalog removes with the service."""
        folded = service_id.lower()
        return [key for key, check in self._checks_in_catalog.items() if check.service_id.lower() == folded]

    def check_in_catalog(self, key: str) -> Check | None:
        """Returns the check that the catalog has, or may have."""
        return self._checks_in_catalog.get(key)

    def before_service(self) -> list[str]:
        """Returns the keys to write before a service is registered."""
        return list(self._urgent.get(NODE_ENTRY_KEY, ()))

    def before_check(self, key: str, local: object) -> list[str]:
        """Returns the keys to write before ``local`` replaces a check in the catalog; None removes it."""
        old = self._checks_in_catalog.get(key)
        if old is None or _covers(local, old):
            return []
        if not old.service_id:
            changed_at = self._changed_at.get(key, math.inf)
            return [each for each, owner in self._owners.items() if self._urgent_since[owner] <= changed_at]
        return [*self.before_service(), *self._urgent.get(owner_of(old), ())]


def _owner_if_urgent(key: str, local: object, remote: object) -> str | None:
    if key.startswith("service"):
        return key
    if isinstance(local, Check) and local.status is not HealthStatus.PASSING and not _covers(remote, local):
        return owner_of(local)
    return None


def _covers(entry: object, check: Check) -> bool:
    """Whether ``entry`` is a check of the same owner, whose status is at least as bad."""
    return isinstance(entry, Check) and entry.status.severity >= check.status.severity and owner_of(entry) == owner_of(check)
