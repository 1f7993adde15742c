"""Reports certificates of this process that expire soon: in the log, as metrics, and to other nodes in a gossip tag.

Open connections outlive their certificates, so without this the first symptom would be a failed election. A ``Lifetime`` describes one
certificate: its expiry, the setting that names its file (``key``) and, if it is renewed automatically, when that is due
(``renewed_after``).
"""

import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from functools import partial
from typing import Final, Protocol

from prometheus_client import Gauge

from rostra.agent.housekeeping import next_round
from rostra.agent.tls.lifetimes import Lifetime, expiring_soon
from rostra.agent.tls.material import utc_now
from rostra.common.part import Part
from rostra.common.telemetry.certificate_tags import FOR_CONSENSUS, PREFIX, RENEWS_TAG, ExpiringCertificate
from rostra.common.telemetry.consul_names import ConsulMetrics, MetricKind
from rostra.errors import RostraError

log = logging.getLogger("rostra.agent")

MIN_LOG_INTERVAL: Final = timedelta(minutes=1)
MAX_LOG_INTERVAL: Final = timedelta(hours=1)
"""A message is repeated after a tenth of the time that is left, within these limits."""
TAG_REFRESH_INTERVAL: Final = timedelta(seconds=15)
"""A tag is set again after this time, because gossip in another process may have been restarted."""
TAG_TIMEOUT_S: Final = 2.0

_EXPIRY_METRIC: Final = "agent.tls.cert.expiry"
TLS: Final = ConsulMetrics(
    {
        _EXPIRY_METRIC: (
            MetricKind.GAUGE,
            "Seconds until the earliest expiry of a certificate that this process presents; absent without TLS",
        )
    }
)
TLS.watch(_EXPIRY_METRIC, lambda: None)
_SECONDS_TO_EXPIRY = Gauge(
    "rostra_tls_certificate_expiry_seconds",
    "Seconds until the earliest certificate of a setting expires; negative once it has expired",
    ["key"],
)
_EXPIRES_SOON = Gauge(
    "rostra_tls_certificate_ends_soon",
    "1 if a certificate of a setting is in its last 30 days, or in its last quarter if it is renewed automatically; otherwise 0",
    ["key"],
)


class Tags(Protocol):
    """The method of the gossip client that this module uses."""

    async def set_tags(
        self, tags: Mapping[str, str], remove: Iterable[str] = (), pool: str | None = None, timeout_s: float = ...
    ) -> Mapping[str, str]: ...


class ExpiryWatch(Part):
    """Periodically checks the certificates that ``loaded`` returns.

    ``role`` is the first role of this process, and names its gossip tag. ``gossip`` is None if the process cannot reach gossip.
    """

    name = "certificates"

    def __init__(
        self, loaded: Callable[[], Sequence[Lifetime]], gossip: Tags | None, role: str, clock: Callable[[], datetime] = utc_now
    ) -> None:
        self._loaded = loaded
        self._gossip = gossip
        self._tag = PREFIX + role
        self._clock = clock
        self._repeat_at: dict[Lifetime, datetime] = {}
        """When each expiring certificate is next logged."""
        self._announced: tuple[str, datetime] | None = None
        """The tag value that gossip last accepted, and when."""

    async def start(self) -> None:
        TLS.watch(_EXPIRY_METRIC, partial(self._remaining_s, "cert_file"))
        for key in {each.key for each in self._loaded()}:
            _SECONDS_TO_EXPIRY.labels(key).set_function(partial(self._remaining_or_nan_s, key))
            _EXPIRES_SOON.labels(key).set_function(partial(self._expires_soon, key))

    async def run(self) -> None:
        while True:
            await self.check()
            await next_round()

    async def stop(self) -> None:
        TLS.watch(_EXPIRY_METRIC, lambda: None)
        _SECONDS_TO_EXPIRY.clear()
        _EXPIRES_SOON.clear()

    async def check(self) -> None:
        """Logs what is due, and updates the tag."""
        now, loaded = self._clock(), self._loaded()
        self._repeat_at = {each: self._log(each, fields, now) for each, fields in expiring_soon(loaded, now)}
        await self._announce(_first_to_expire(loaded, now), now)

    def _log(self, certificate: Lifetime, fields: Mapping[str, str], now: datetime) -> datetime:
        """Logs the certificate if that is due. Returns when it is due next."""
        due, left = self._repeat_at.get(certificate, now), certificate.expires_at - now
        if due > now:
            return due
        manual_advice = "replace the file, then reload this process"
        extra = {
            **fields,
            "advice": manual_advice if certificate.renewed_after is None else "check the node's log to see why it is not renewed",
        }
        if left <= timedelta(0):
            log.error("certificate has expired: new connections fail", extra=extra)
            return now + MIN_LOG_INTERVAL
        log.warning("certificate expires soon", extra=extra)
        return min(certificate.expires_at, now + min(max(left / 10, MIN_LOG_INTERVAL), MAX_LOG_INTERVAL))

    async def _announce(self, first: Lifetime | None, now: datetime) -> None:
        """Sets the tag, or removes it if nothing expires soon. A failure is retried at the next check."""
        before, value = (
            self._announced,
            "" if first is None else ExpiringCertificate(int(first.expires_at.timestamp()), first.use).tag_value,
        )
        if self._gossip is None or (before is not None and before[0] == value and (not value or now - before[1] < TAG_REFRESH_INTERVAL)):
            return
        tags = {self._tag: value} if value else {}
        if first is not None and first.renewed_after is not None:
            tags[RENEWS_TAG] = first.use
        try:
            await self._gossip.set_tags(tags, [self._tag], "lan", TAG_TIMEOUT_S)
        except RostraError as error:
            log.debug("failed to announce certificate expiry", extra={"reason": error})
        else:
            self._announced = value, now

    def _remaining_s(self, key_suffix: str) -> float | None:
        """Returns the seconds until the earliest expiry among certificates whose setting ends in ``key_suffix``, or None if there is
        none."""
        first = min((each.expires_at for each in self._loaded() if each.key.endswith(key_suffix)), default=None)
        return None if first is None else (first - self._clock()).total_seconds()

    def _expires_soon(self, key: str) -> bool:
        return any(each.expires_soon(self._clock()) for each in self._loaded() if each.key == key)

    def _remaining_or_nan_s(self, key: str) -> float:
        left_s = self._remaining_s(key)
        return float("nan") if left_s is None else left_s


def _first_to_expire(loaded: Iterable[Lifetime], now: datetime) -> Lifetime | None:
    """Returns the certificate that expires first, or None if none expires soon. Among expired ones, those that consensus needs win."""
    soon = (each for each in loaded if each.expires_soon(now))
    return min(soon, key=lambda each: (max(each.expires_at, now), each.use not in FOR_CONSENSUS, each.expires_at), default=None)
