"""Describes how the lists of ``lookups`` are read without a view, for lists that are too large for one.

Each function returns a ``Listing``: the records that the catalog must select, and a function that renders a page of them in one encoder
call.
"""

from operator import attrgetter
from typing import Final

from rostra.common.model.conditions import NO_CONDITIONS, Conditions
from rostra.common.model.selections import FilterFields, Page, Selection
from rostra.common.model.topics import NODES, SERVICES_WITH_INSTANCES, Topic
from rostra.gateway.api.discovery.records import catalog_service_record, check_record, instance_record, node_record
from rostra.gateway.http.encoding import encode_json
from rostra.gateway.reads.lookup import Listing

_NODE_OF_INSTANCE: Final = attrgetter("node.name")


def nodes(datacenter: str, conditions: Conditions) -> Listing:
    def render(page: Page) -> bytes:
        return encode_json([node_record(node, datacenter) for node in page])

    return Listing(Selection(NODES, conditions), render, attrgetter("name"))


def services(conditions: Conditions = NO_CONDITIONS, *, by_instances: bool = False) -> Listing:
    def render(page: Page) -> bytes:
        return encode_json({summary.name: summary.tags for summary in page})

    fields = FilterFields.CATALOG_SERVICE if by_instances else FilterFields.OWN
    return Listing(Selection(SERVICES_WITH_INSTANCES, conditions, fields), render, lambda _: "", b"{}")


def catalog_service(datacenter: str, conditions: Conditions, topic: Topic) -> Listing:
    def render(page: Page) -> bytes:
        return encode_json([catalog_service_record(each.node, each.service, datacenter) for each in page])

    return Listing(Selection(topic, conditions, FilterFields.CATALOG_SERVICE, with_checks=False), render, _NODE_OF_INSTANCE)


def health_service(datacenter: str, conditions: Conditions, topic: Topic) -> Listing:
    def render(page: Page) -> bytes:
        return encode_json([instance_record(each, datacenter) for each in page])

    return Listing(Selection(topic, conditions), render, _NODE_OF_INSTANCE)


def service_checks(conditions: Conditions, topic: Topic) -> Listing:
    def render(page: Page) -> bytes:
        return encode_json([check_record(check) for each in page for check in each.checks])

    return Listing(Selection(topic, conditions, FilterFields.CHECK), render, _NODE_OF_INSTANCE)


def state_checks(conditions: Conditions, topic: Topic, *, is_known: bool) -> Listing:
    """Returns the listing of checks in a state. For an unknown state, the list is empty, but has the index of ``topic``."""

    def render(page: Page) -> bytes:
        return encode_json([check_record(check) for check in page] if is_known else [])

    return Listing(Selection(topic, conditions), render, attrgetter("node"))
