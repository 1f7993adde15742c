"""Builds the DNS answers for a prepared query (https://developer.hashicorp.com/consul/docs/services/discovery/dns-static-lookups): the
records of the instances that it found, with the TTL of the query."""

import math

from msgspec.structs import replace

from rostra.common.model.topics import Entry
from rostra.dns.core.answer import Answer, Question
from rostra.dns.core.choices import Distance
from rostra.dns.core.common_answers import empty_name, no_data, no_name
from rostra.dns.core.query_results import MissingQuery, PreparedQueryResult
from rostra.dns.core.service_answers import answer_selection, selection_of
from rostra.dns.core.zone import ExclusionReason, InstanceRecords


def answer_query(question: Question, query: str) -> Answer:
    """Resolves ``QUERY.query``. The answer is not cached, because nothing signals when it changes. Raises ``MissingQuery`` if the query has
    not been executed yet."""
    if query not in question.query_results:
        raise MissingQuery(query)
    found = question.query_results[query]
    if found is None:
        return replace(no_name(question, "no such prepared query"), is_cacheable=False)
    if found.is_parent:
        return replace(empty_name(question), is_cacheable=False)
    if not found.instances:
        deny = no_name if question.settings.compat.all_critical_nxdomain else no_data
        return replace(deny(question, "the query found no healthy instance"), is_cacheable=False)
    if question.zone not in found.cache:
        zone = question.zone.for_query(found.datacenter, found.ttl_s)
        instances = [_ignoring_health(zone.instance(Entry("", 0, each))) for each in found.instances]
        found.cache[question.zone] = selection_of(instances), zone.service_ttl_s(found.service)
    selection, ttl_s = found.cache[question.zone]
    ordered = replace(question, distance=_order(found) if found.is_sorted else None)
    return replace(answer_selection(ordered, selection, ttl_s), is_cacheable=False)


def _ignoring_health(instance: InstanceRecords) -> InstanceRecords:
    """Returns the instance with its health ignored, because the query has already filtered by health and may allow a failed check. Only an
    unusable address excludes it."""
    return replace(instance, exclusion=None if instance.addresses.are_known else ExclusionReason.NO_ADDRESS)


def _order(found: PreparedQueryResult) -> Distance:
    """Returns distances that keep the order of the query."""
    ranks: dict[str, float] = {}
    for rank, instance in enumerate(found.instances):
        ranks.setdefault(instance.node.name, rank)
    return lambda node: ranks.get(node, math.inf)
