"""The JSON of prepared queries and of their results (https://developer.hashicorp.com/consul/api-docs/query). Empty lists and maps are
null, unless they were written as empty."""

import random
from collections.abc import Mapping, Sequence, Sized

from msgspec import UNSET, Raw, Struct, UnsetType, field
from msgspec.structs import replace

from rostra.common.loop.time_slices import in_slices
from rostra.common.model.catalog import ServiceInstance
from rostra.common.model.consistency import Consistency
from rostra.common.model.queries import PreparedQuery
from rostra.common.role_clients.queries import QueryResult
from rostra.gateway.api.discovery.records import CheckRecord, NodeRecord, ServiceRecord, check_record, node_record, service_record
from rostra.gateway.http.encoding import encode_json, join_list


class TemplateRecord(Struct, rename="pascal"):
    """The template that lets a query match many names."""

    type: str
    regexp: str
    remove_empty_tags: bool


class TargetRecord(Struct, rename="pascal"):
    """A failover datacenter."""

    peer: str
    datacenter: str


class FailoverRecord(Struct, rename="pascal"):
    """The datacenters to try if no local instance is healthy."""

    nearest_n: int
    datacenters: tuple[str, ...] | None
    targets: list[TargetRecord] | UnsetType


class ServiceQueryRecord(Struct, rename="pascal"):
    """The service that a query looks up."""

    service: str
    failover: FailoverRecord
    only_passing: bool
    ignore_check_ids: tuple[str, ...] | None = field(name="IgnoreCheckIDs")
    near: str
    tags: tuple[str, ...] | None
    node_meta: Mapping[str, str] | None
    service_meta: Mapping[str, str] | None
    connect: bool


class QueryDnsRecord(Struct, rename="pascal"):
    """The query's DNS settings."""

    ttl: str = field(name="TTL")


class QueryRecord(Struct, rename="pascal"):
    """An item of ``/v1/query``."""

    id: str = field(name="ID")
    name: str
    session: str
    token: str
    template: TemplateRecord
    service: ServiceQueryRecord
    dns: QueryDnsRecord = field(name="DNS")
    create_index: int
    modify_index: int


class FoundInstanceRecord(Struct, rename="pascal"):
    """An instance that a query found. Unlike in ``/v1/health``, ``checks`` is null if there are none."""

    node: NodeRecord
    service: ServiceRecord
    checks: list[CheckRecord] | None


class FreshnessRecord(Struct, rename="pascal"):
    """The trailing fields of the ``execute`` and ``explain`` responses. Only the headers have the real values, as in Consul."""

    index: int = 0
    last_contact: int = 0
    known_leader: bool = True
    consistency_level: str = "leader"


class FoundRecord(Struct, rename="pascal"):
    """The response of ``/v1/query/NAME/execute``, without the fields of ``FreshnessRecord``."""

    service: str
    nodes: Raw
    dns: QueryDnsRecord = field(name="DNS")
    datacenter: str
    failovers: int


class ExplainedRecord(Struct, rename="pascal"):
    """The response of ``/v1/query/NAME/explain``, without the fields of ``FreshnessRecord``."""

    query: QueryRecord


def query_record(query: PreparedQuery) -> QueryRecord:
    template, service = query.template, query.service

    def or_null[S: Sized](name: str, items: S) -> S | None:
        return items if len(items) or name in service.written_empty else None

    targets = or_null("Targets", [TargetRecord("", name) for name in service.failover.targets])
    return QueryRecord(
        id=query.id,
        name=query.name,
        session=query.session,
        token=query.token,
        template=TemplateRecord(template.type, template.regexp, template.remove_empty_tags),
        service=ServiceQueryRecord(
            service=service.service,
            failover=FailoverRecord(
                service.failover.nearest_n, or_null("Datacenters", service.failover.datacenters), UNSET if targets is None else targets
            ),
            only_passing=service.only_passing,
            ignore_check_ids=or_null("IgnoreCheckIDs", service.ignore_check_ids),
            near=service.near,
            tags=or_null("Tags", service.tags),
            node_meta=or_null("NodeMeta", dict(service.node_meta)),
            service_meta=or_null("ServiceMeta", dict(service.service_meta)),
            connect=service.connect,
        ),
        dns=QueryDnsRecord(query.dns_ttl),
        create_index=query.create_index,
        modify_index=query.modify_index,
    )


def explained_json(query: PreparedQuery, consistency: Consistency) -> bytes:
    return _with_freshness(ExplainedRecord(query_record(query)), consistency)


class EncodedResult(Struct, frozen=True):
    """The result of a query, with the JSON of its instances in ``nodes`` instead of ``found.instances``."""

    found: QueryResult
    nodes: Sequence[bytes]


async def encode_result(found: QueryResult) -> EncodedResult:
    """Encodes the instances of a result. It yields to the event loop regularly, because there may be thousands."""
    nodes = [encode_json(_instance_record(each, found.datacenter)) async for each in in_slices(found.instances)]
    return EncodedResult(replace(found, instances=()), nodes)


def found_json(result: EncodedResult, consistency: Consistency) -> bytes:
    """Returns the response body. A result that may be reused is shuffled again."""
    found, nodes = result.found, result.nodes
    if found.version:
        nodes = sorted(nodes, key=lambda _: random.random())
    record = FoundRecord(found.service, Raw(join_list(nodes)), QueryDnsRecord(found.dns_ttl), found.datacenter, found.failovers)
    return _with_freshness(record, consistency)


def _instance_record(instance: ServiceInstance, datacenter: str) -> FoundInstanceRecord:
    checks = [check_record(check) for check in instance.checks] or None
    return FoundInstanceRecord(node_record(instance.node, datacenter), service_record(instance.service), checks)


def _with_freshness(record: Struct, consistency: Consistency) -> bytes:
    level = "leader" if consistency is Consistency.DEFAULT else consistency.name.lower()
    return encode_json(record)[:-1] + b"," + encode_json(FreshnessRecord(consistency_level=level))[1:]
