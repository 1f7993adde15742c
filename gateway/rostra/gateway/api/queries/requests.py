"""Parses the requests of ``/v1/query``: https://developer.hashicorp.com/consul/api-docs/query

This module checks only the shape of the JSON. The catalog validates the definition.
"""

import re
from typing import Annotated, ClassVar, Final

from msgspec import Meta, field

from rostra.common.model.queries import PreparedQuery, QueryFailover, QueryTemplate, ServiceQuery
from rostra.common.role_clients.queries import QuerySource
from rostra.gateway.http.bodies import Body, decode_body
from rostra.gateway.http.request import Parameters, Request
from rostra.gateway.http.response import HttpError

MAX_LIMIT: Final = 2**63 - 1
_INTEGER: Final = re.compile(r"[+-]?[0-9]+")
_TENANCY_FIELDS: Final = {
    "namespace": 'only the "default" namespace exists',
    "partition": 'only the "default" partition exists',
    "peer": "rostra has no cluster peering",
    "samenessgroup": "rostra has no sameness groups",
}

Int64 = Annotated[int, Meta(ge=-(2**63), le=2**63 - 1)]


class TargetBody(Body):
    """A failover datacenter."""

    unsupported: ClassVar = _TENANCY_FIELDS

    datacenter: str = ""


class FailoverBody(Body):
    """The datacenters to try if no local instance is healthy."""

    nearest_n: Int64 = 0
    datacenters: list[str] | None = None
    targets: list[TargetBody] | None = None


class ServiceQueryBody(Body):
    """The service that a query looks up."""

    unsupported: ClassVar = _TENANCY_FIELDS

    service: str = ""
    failover: FailoverBody = field(default_factory=FailoverBody)
    only_passing: bool = False
    ignore_check_ids: list[str] | None = field(name="IgnoreCheckIDs", default=None)
    near: str = ""
    tags: list[str] | None = None
    node_meta: dict[str, str] | None = None
    service_meta: dict[str, str] | None = None
    connect: bool = False


class TemplateBody(Body):
    """Makes the query match every name that starts with the query's name."""

    type: str = ""
    regexp: str = ""
    remove_empty_tags: bool = False


class QueryDnsBody(Body):
    """The query's DNS settings."""

    ttl: str = field(name="TTL", default="")


class QueryBody(Body):
    """``POST /v1/query`` and ``PUT /v1/query/ID``. A definition that a read returned is accepted."""

    ignored: ClassVar = frozenset({"createindex", "modifyindex"})

    id: str = field(name="ID", default="")
    name: str = ""
    session: str = ""
    token: str = ""
    template: TemplateBody = field(default_factory=TemplateBody)
    service: ServiceQueryBody = field(default_factory=ServiceQueryBody)
    dns: QueryDnsBody = field(name="DNS", default_factory=QueryDnsBody)


def query_from_body(body: bytes, query_id: str | None = None) -> PreparedQuery:
    """Parses a prepared query. ``query_id`` is the ID in the path, which overrides the one in the body."""
    parsed = decode_body(body, QueryBody)
    service, failover = parsed.service, parsed.service.failover
    lists = {
        "Datacenters": failover.datacenters, "Targets": failover.targets, "IgnoreCheckIDs": service.ignore_check_ids, "Tags": service.tags,
        "NodeMeta": service.node_meta, "ServiceMeta": service.service_meta,
    }  # fmt: skip
    targets = tuple(target.datacenter for target in failover.targets or ())
    return PreparedQuery(
        id=parsed.id if query_id is None else query_id,
        name=parsed.name,
        session=parsed.session,
        token=parsed.token,
        template=QueryTemplate(parsed.template.type, parsed.template.regexp, parsed.template.remove_empty_tags),
        service=ServiceQuery(
            service=service.service,
            failover=QueryFailover(failover.nearest_n, tuple(failover.datacenters or ()), targets),
            only_passing=service.only_passing,
            ignore_check_ids=tuple(service.ignore_check_ids or ()),
            near=service.near,
            tags=tuple(service.tags or ()),
            node_meta=service.node_meta or {},
            service_meta=service.service_meta or {},
            connect=service.connect,
            written_empty=tuple(name for name, items in lists.items() if items is not None and not items),
        ),
        dns_ttl=parsed.dns.ttl,
    )


def limit_of(parameters: Parameters) -> int:
    """Returns the maximum number of instances in a response, or 0 for all. As in Consul, a negative number also means all."""
    text = parameters.get("limit")
    if text and not _INTEGER.fullmatch(text):
        raise HttpError(500, f'Bad limit: strconv.Atoi: parsing "{text}": invalid syntax')
    return min(max(0, int(text[:20] or 0)), MAX_LIMIT)


def origin_of(request: Request, node: str) -> QuerySource:
    """Returns the agent and the client address that a query comes from. Behind a proxy, the address is taken from ``X-Forwarded-For``."""
    forwarded = request.headers.get("x-forwarded-for", "").partition(",")[0].strip()
    return QuerySource(agent=node, address=forwarded or request.client)
