"""Tracks whether the DNS role's views are fresh enough to serve queries without waiting, and when cached responses must be revalidated.

An *epoch* is a period in which no view has changed, so that a cached response needs no validation. The *contact* is the server's heartbeat,
which says how recently it has heard from the leader.
"""

from collections.abc import Callable
from typing import Final

from rostra.common.dns_config import TEN_YEARS_S
from rostra.common.model.consistency import Contact
from rostra.dns.core.settings import DnsSettings
from rostra.views.reader import Reader

EPOCH_S: Final = 1.0
"""The longest duration of an epoch. After it, cached responses read their views again, which marks these views as in use, and the contact
with the leader is checked again."""


class Freshness:
    """The freshness of the views.

    ``caught_up`` is true once the catalog behind the views has been as fresh as the leader, so that a name without an entry really does not
    exist. ``is_leaderless`` is true while no leader is known. ``epoch`` increases whenever a view may have changed.
    """

    def __init__(self, reader: Reader, clock: Callable[[], float]) -> None:
        self.caught_up = False
        self.is_leaderless = False
        self.may_be_stale = False
        self.epoch = 1
        self.update_count = 0
        """Counts the calls of ``update``."""
        self.now = clock()
        """The time of the last ``update``."""
        self._reader = reader
        self._clock = clock
        self._changes = -1
        self._renew_at = 0.0
        self._settings = DnsSettings()

    def configure(self, settings: DnsSettings) -> None:
        """Applies new settings."""
        self._settings = settings
        self.end_epoch()

    def end_epoch(self) -> None:
        """Makes the cached responses read their views again after the next ``update``."""
        self._renew_at = 0.0

    def update(self) -> None:
        """Updates all fields. Call it before handling messages; the fields are then valid until the next await."""
        self.update_count += 1
        changes = self._reader.changes
        self.now = now = self._clock()
        if changes == self._changes and now < self._renew_at:
            return
        self._changes, self._renew_at = changes, now + EPOCH_S
        self.epoch += 1
        contact, settings = self._reader.contact, self._settings
        self.caught_up = self.caught_up or contact.caught_up
        self.is_leaderless = not contact.known_leader
        self.may_be_stale = settings.allow_stale and self.is_within_max_stale(contact)

    def is_within_max_stale(self, contact: Contact) -> bool:
        """Whether the server's last contact with the leader is within ``max_stale``."""
        limit_s = self._settings.max_stale_s
        return limit_s >= TEN_YEARS_S or contact.last_contact_ms <= limit_s * 1000

    @property
    def can_serve_immediately(self) -> bool:
        """Whether queries may be served from the views as they are, without waiting for the leader."""
        return self.caught_up and self.may_be_stale
