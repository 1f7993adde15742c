"""Validates prepared queries before they are proposed to the log, as ``rules`` does for the catalog. Where Consul 1.8.7 refuses the same
input, the error has its text."""

import re
from typing import Final

from rostra.common.model.queries import PreparedQuery, RemoveQuery, ServiceQuery, SetQuery
from rostra.common.model.query_templates import check_template
from rostra.common.model.rules import UUID_LENGTH, check_name, check_query_meta
from rostra.common.text.durations import parse_duration
from rostra.errors import BadRequest

MAX_ENTRIES: Final = 1024
"""The maximum number of tags, checks or datacenters in a query."""

_UUID: Final = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE)


def check_set_query(command: SetQuery) -> None:
    """Checks a new or changed query."""
    check_query(command.query)


def check_remove_query(command: RemoveQuery) -> None:
    """Checks the ID of a query, which need not exist."""
    check_query_id(command.id, "Prepared Query lookup failed: failed prepared query lookup")


def check_query_id(query_id: str, action: str = "failed prepared query lookup") -> None:
    """Checks the ID in a lookup of a query. ``action`` is the start of the error text."""
    if len(query_id) != UUID_LENGTH:
        raise BadRequest(f"{action}: index error: UUID must be {UUID_LENGTH} characters", field="ID")
    if not is_query_id(query_id):
        raise BadRequest(f"{action}: index error: Invalid UUID", field="ID")


def is_query_id(text: str) -> bool:
    """Whether the text can be the ID of a query."""
    return _UUID.fullmatch(text) is not None


def check_query(query: PreparedQuery) -> None:
    """Checks a query with its ID. Whether its name is free and its session exists is checked when the command is applied."""
    check_query_id(query.id)
    if not (query.name or query.session or query.is_template):
        raise _invalid("Must be bound to a session", "Session")
    _check_service(query.service)
    _check_ttl(query.dns_ttl)
    check_name(query.name, "Name")
    check_name(query.token, "Token")
    if query.session:
        check_query_id(query.session, "invalid session")
    if query.is_template:
        check_template(query)


def _check_service(service: ServiceQuery) -> None:
    if not service.service:
        raise _invalid("Must provide a Service name to query", "Service.Service")
    if service.failover.nearest_n < 0:
        raise _invalid(f"Bad NearestN '{service.failover.nearest_n}', must be >= 0", "Service.Failover.NearestN")
    if service.failover.targets and (service.failover.nearest_n or service.failover.datacenters):
        raise _invalid("Targets cannot be used together with NearestN or Datacenters", "Service.Failover.Targets")
    check_query_meta(service.node_meta, "Service.NodeMeta", any_key=False)
    check_query_meta(service.service_meta, "Service.ServiceMeta", any_key=True)
    check_name(service.service, "Service.Service")
    check_name(service.near, "Service.Near")
    lists = {"Tags": service.tags, "IgnoreCheckIDs": service.ignore_check_ids, "Failover.Datacenters": service.failover.datacenters}
    lists |= {"Failover.Targets": service.failover.targets, "WrittenEmpty": service.written_empty}
    for name, texts in lists.items():
        if len(texts) > MAX_ENTRIES:
            raise _invalid(f"Service.{name} exceeds the limit of {MAX_ENTRIES} entries", f"Service.{name}")
        for text in texts:
            check_name(text, f"Service.{name}")


def _check_ttl(ttl: str) -> None:
    if not ttl:
        return
    try:
        ttl_s = parse_duration(ttl)
    except ValueError:
        unit = re.fullmatch(r"[+-]?[0-9.]+", ttl)
        reason = f'missing unit in duration "{ttl}"' if unit else f'invalid duration "{ttl}"'
        raise _invalid(f"Bad DNS TTL '{ttl}': time: {reason}", "DNS.TTL") from None
    if ttl_s < 0:
        raise _invalid(f"DNS TTL '{round(ttl_s * 1e9)}', must be >=0", "DNS.TTL")


def _invalid(problem: str, field: str) -> BadRequest:
    return BadRequest(f"Invalid prepared query: {problem}", field=field)
