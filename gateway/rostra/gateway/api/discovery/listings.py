"""The lists of ``lookups`` as a catalog selects them, for reads without a view."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TypeAlias

from rostra.common.model.catalog import Check, Node, ServiceInstance
from rostra.common.model.topics import NODES, SERVICES_WITH_INSTANCES, Entry, Topic
from rostra.common.role_clients.topic_lists import Selection
from rostra.gateway.api.discovery import fragments
from rostra.gateway.reads.lookup import Listing, Row
from rostra.v1.catalog_stream_pb2 import FILTER_FIELDS_CATALOG_SERVICE, FILTER_FIELDS_CHECK, FILTER_FIELDS_UNSPECIFIED

Pairs: TypeAlias = tuple[tuple[str, str], ...]
Render: TypeAlias = Callable[[Entry], bytes]


def nodes(render: Render, meta: Pairs) -> Listing:
    return Listing(Selection(NODES, meta), partial(_row, render))


def services(meta: Pairs = (), *, by_instances: bool = False) -> Listing:
    fields = FILTER_FIELDS_CATALOG_SERVICE if by_instances else FILTER_FIELDS_UNSPECIFIED
    return Listing(Selection(SERVICES_WITH_INSTANCES, meta, fields), partial(_row, fragments.summary), b"{}")


def instances(render: Render, topic: Topic, tags: tuple[str, ...], meta: Pairs, *, passing: bool, with_checks: bool) -> Listing:
    fields = FILTER_FIELDS_UNSPECIFIED if with_checks else FILTER_FIELDS_CATALOG_SERVICE
    return Listing(Selection(topic, meta, fields, tags, passing_only=passing), partial(_row, render))


def service_checks(topic: Topic, meta: Pairs) -> Listing:
    def rows(entry: Entry) -> list[Row]:
        return [Row(check, check.node, encoded) for check, encoded in fragments.instance_checks(entry)]

    return Listing(Selection(topic, meta, FILTER_FIELDS_CHECK), rows)


def state_checks(topic: Topic, meta: Pairs, *, is_known: bool) -> Listing:
    """The list for an unknown state is empty, but has the index of ``topic``."""
    return Listing(Selection(topic, meta), partial(_row, fragments.check) if is_known else lambda _: ())


def _row(render: Render, entry: Entry) -> tuple[Row]:
    assert entry.value is not None
    match value := entry.value:
        case Check():
            node = value.node
        case ServiceInstance():
            node = value.node.name
        case Node():
            node = value.name
        case _:
            node = ""
    return (Row(value, node, render(entry)),)
