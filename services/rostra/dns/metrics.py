"""Metrics of the DNS role. Responses are counted in plain lists that a collector reads, because that is the cheapest way."""

from collections.abc import Iterable
from typing import Final

from prometheus_client import REGISTRY, Counter, Gauge
from prometheus_client.core import CounterMetricFamily, Metric
from prometheus_client.registry import Collector

from rostra.dns.core.wire import Rcode, Transport

ANSWERS: Final[dict[Transport, list[int]]] = {transport: [0] * 16 for transport in Transport}
"""Response counts by transport and by response code, which is the low half of the fourth byte of a response."""

DROPPED: Final = Counter("rostra_dns_dropped_total", "DNS messages dropped without a response, by reason", ("reason",))
ERRORS: Final = Counter("rostra_dns_errors_total", "Queries that failed because of an internal error")
PENDING: Final = Gauge("rostra_dns_pending_questions", "Queries waiting for catalog data or a recursor")
CONNECTIONS: Final = Gauge("rostra_dns_tcp_connections", "Open TCP connections")

NO_QUESTION: Final = DROPPED.labels("no_question")
BUSY: Final = DROPPED.labels("busy")
RATE_LIMITED: Final = DROPPED.labels("rate_limited")
SEND_FAILED: Final = DROPPED.labels("send_failed")
TOO_MANY_CONNECTIONS: Final = DROPPED.labels("too_many_connections")

_RCODE_NAMES: Final = {code.value: code.name for code in Rcode}


def _answers() -> CounterMetricFamily:
    return CounterMetricFamily("rostra_dns_answers", "Responses by transport and response code", labels=("transport", "rcode"))


ANSWERED: Final = _answers()
"""The collector's metric without values, from which the metrics reference is generated."""


class _Answers(Collector):
    def collect(self) -> Iterable[Metric]:
        family = _answers()
        for transport, counts in ANSWERS.items():
            for code, count in enumerate(counts):
                if count:
                    family.add_metric((transport.value, _RCODE_NAMES.get(code, str(code))), count)
        yield family


REGISTRY.register(_Answers())
