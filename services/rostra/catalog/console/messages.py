"""Converts the web console's rows to the protobuf messages of ConsoleService, and a request's window (filter, order and page) from its
message."""

from collections.abc import Mapping
from typing import Final

from rostra.catalog.console.finder import Hit
from rostra.catalog.console.impact import Impact
from rostra.catalog.console.locks import Lock
from rostra.catalog.console.overview import Problem
from rostra.catalog.console.rows import MILLISECOND_NS, InstanceRow, NodeRow, Row, ServiceRow
from rostra.catalog.console.window import Selected, Window
from rostra.catalog.core.assignments import Assignment, Assignments
from rostra.catalog.store.health_summary import State, state_of
from rostra.common.model.address_parsing import endpoint_of
from rostra.common.model.catalog import Check
from rostra.common.model.check_credentials import masked_check
from rostra.common.model.check_kinds import CHECK_KINDS, CheckDefinition
from rostra.common.text.durations import format_go_duration
from rostra.errors import BadRequest
from rostra.v1 import common_pb2, console_pb2

MAX_OUTPUT_BYTES: Final = 4096
MAX_SHOWN_TAGS: Final = 20


def window_from_proto(message: console_pb2.Window) -> Window:
    """Converts a window. Raises ``BadRequest`` for an unknown state; ``Selection`` validates the other fields."""
    try:
        state = State(message.state) if message.state else None
    except ValueError:
        raise BadRequest(f"unknown state {message.state}", field="state") from None
    return Window(message.query, state, message.tag, message.sort, message.after, message.limit)


def summary_to_proto[R: Row](selected: Selected[R], meta: common_pb2.ReadMeta, now_ms: int) -> console_pb2.ListSummary:
    return console_pb2.ListSummary(
        meta=meta,
        now_ms=now_ms,
        total=selected.total,
        matching=selected.matching,
        counts=counts_to_proto(selected.counts),
        next=selected.next,
    )


def counts_to_proto(counts: Mapping[State, int]) -> console_pb2.StateCounts:
    return console_pb2.StateCounts(**{state.name.lower(): count for state, count in counts.items()})


def tags_to_proto(tags: Mapping[str, int], limit: int = MAX_SHOWN_TAGS) -> list[console_pb2.TagCount]:
    """Returns the most frequent tags. Ties are sorted by name."""
    first = sorted(tags.items(), key=lambda item: (-item[1], item[0]))[:limit]
    return [console_pb2.TagCount(tag=tag, instances=count) for tag, count in first]


def service_to_proto(row: ServiceRow) -> console_pb2.ServiceHealth:
    return console_pb2.ServiceHealth(
        name=row.name,
        state=state_to_proto(row.state),
        instances=counts_to_proto(row.instances),
        tags=tags_to_proto(row.tags),
        since_ms=row.since_ms,
        reason=row.reason,
        reason_count=row.reason_count,
        failing_in_maintenance=row.failing_in_maintenance,
    )


def service_counts_to_proto(row: ServiceRow) -> console_pb2.ServiceHealth:
    """Converts only the name and the numbers of instances."""
    message, counts = console_pb2.ServiceHealth(name=row.name), row.instances
    instances = message.instances
    instances.passing, instances.warning = counts.get(State.PASSING, 0), counts.get(State.WARNING, 0)
    instances.critical, instances.maintenance = counts.get(State.CRITICAL, 0), counts.get(State.MAINTENANCE, 0)
    return message


def node_to_proto(row: NodeRow, instances: int, checks: int) -> console_pb2.NodeHealth:
    return console_pb2.NodeHealth(
        name=row.node.name,
        id=row.node.id,
        address=row.node.address,
        state=state_to_proto(row.state),
        failed=row.failed,
        kind=row.kind,
        version=row.version,
        meta=row.node.meta,
        instances=instances,
        checks=checks,
        since_ms=row.since_ms,
        reason=row.reason,
    )


def instance_to_proto(row: InstanceRow, assignments: Assignments) -> console_pb2.InstanceHealth:
    node, service = row.instance.node, row.instance.service
    return console_pb2.InstanceHealth(
        id=service.id,
        service=service.name,
        node=node.name,
        address=row.address,
        port=endpoint_of(row.instance)[1],
        state=state_to_proto(row.state),
        since_ms=row.since_ms,
        tags=service.tags,
        meta=service.meta,
        weight_passing=service.weights.passing,
        weight_warning=service.weights.warning,
        checks=[check_to_proto(check, assignments.of(node, check)) for check in row.instance.checks],
        not_pinged=node.meta.get("external-probe") == "true",
    )


def check_to_proto(check: Check, assignment: Assignment) -> console_pb2.CheckHealth:
    """Converts a check. Its credentials are masked for every caller, because tokens with different write permissions share responses."""
    check = masked_check(check)
    output = check.output.encode()
    return console_pb2.CheckHealth(
        id=check.check_id,
        name=check.name,
        state=state_to_proto(state_of(check)),
        since_ms=check.status_since_ns // MILLISECOND_NS,
        type=check.type,
        target=target_of(check.definition),
        output=output[:MAX_OUTPUT_BYTES].decode(errors="ignore"),
        output_truncated=len(output) > MAX_OUTPUT_BYTES,
        notes=check.notes,
        of_node=not check.service_id,
        not_run=bool(assignment.not_run_reason),
        runner=assignment.runner,
        not_run_reason=assignment.not_run_reason,
    )


def problem_to_proto(problem: Problem) -> console_pb2.Problem:
    return console_pb2.Problem(
        service=problem.service,
        node=problem.node,
        state=state_to_proto(problem.state),
        usable=problem.usable,
        instances=problem.instances,
        since_ms=problem.since_ms,
        reason=problem.reason,
        reason_count=problem.reason_count,
        lost_services=problem.lost_services,
        reduced_services=problem.reduced_services,
        reduced_count=problem.reduced_count,
        in_maintenance=problem.in_maintenance,
        failing_in_maintenance=problem.failing_in_maintenance,
        failed=problem.failed,
    )


def lock_to_proto(lock: Lock, since_ns: int) -> console_pb2.Lock:
    """Converts a lock. ``since_ns`` is when the key was locked, or 0 if that is unknown."""
    message = console_pb2.Lock(
        key=lock.record.key,
        session=lock.record.session,
        lock_index=lock.record.lock_index,
        modify_index=lock.record.modify_index,
        since_ms=since_ns // MILLISECOND_NS,
    )
    if lock.session is not None:
        message.name, message.node = lock.session.name, lock.session.node
        message.ttl_ms, message.deletes = lock.ttl_ms, lock.deletes
        message.checks.extend((*lock.session.node_checks, *lock.session.service_checks))
    return message


def hit_to_proto(hit: Hit) -> console_pb2.Hit:
    state = console_pb2.HEALTH_STATE_UNSPECIFIED if hit.state is None else state_to_proto(hit.state)
    return console_pb2.Hit(kind=hit.kind.name.lower(), name=hit.name, id=hit.id, node=hit.node, detail=hit.detail, state=state)


def impact_to_proto(impact: Impact) -> console_pb2.ServiceImpact:
    return console_pb2.ServiceImpact(service=impact.service, usable=impact.usable, left=impact.left, lost=impact.lost)


def state_to_proto(state: State) -> console_pb2.HealthState.ValueType:
    return console_pb2.HealthState.ValueType(state)


def target_of(definition: CheckDefinition) -> str:
    """Describes a check's target and interval, for example ``GET http://10.0.3.17:8080/health every 10s``. Empty if the catalog does not
    know them.

    Script arguments are omitted, because they may contain secrets.
    """
    words = []
    kind = next((kind for kind in CHECK_KINDS if kind.api_name and getattr(definition, kind.field)), None)
    if kind is not None:
        words = [str(getattr(definition, kind.field))]
        if kind.field == "http":
            words.insert(0, definition.method or "GET")
    if definition.ttl_s:
        words += ["within", format_go_duration(definition.ttl_s)]
    if definition.interval_s:
        words += ["every", format_go_duration(definition.interval_s)]
    return " ".join(words)
