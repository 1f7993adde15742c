"""Handles services and checks that the configuration defines more than once with the same ID."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from rostra.config.definitions import Definition
from rostra.config.merged import Merged
from rostra.config.raw_values import Diagnostics, RawValue
from rostra.config.values import shown

_SERVICE_PATHS: Final = ("service", "services")


def resolve_repeated_ids(merged: Merged, diagnostics: Diagnostics) -> None:
    """Keeps the last definition of each service, with a warning. Refuses a repeated check ID, which could leave a service unchecked."""
    latest: dict[str, _Service] = {}
    for source in _in_order_of_precedence(diagnostics.values):
        for definition in source.value:
            service_id = definition.get("id") or definition.get("name", "")
            earlier = latest.pop(service_id, None)
            if service_id and earlier is not None:
                message = (
                    f"the service ID {shown(service_id)} is defined twice: this definition replaces the one in {earlier.source.origin}"
                )
                diagnostics.warn(source.origin, message)
                latest[service_id] = _Service(_with_earlier_checks(service_id, definition, earlier.definition), source)
            else:
                latest[service_id] = _Service(definition, source)
    for path in _SERVICE_PATHS:
        merged.values[path] = tuple(each.definition for each in latest.values() if each.source.key.path == path)
    _refuse_repeated_checks(merged, diagnostics)


class _Service(NamedTuple):
    definition: Definition
    source: RawValue


def _in_order_of_precedence(values: Sequence[RawValue]) -> list[RawValue]:
    """Returns the values that define services. As in Consul, a file's ``service`` follows its ``services``, wherever it is written."""
    by_file: dict[str, list[RawValue]] = {}
    for value in values:
        if value.key.path in _SERVICE_PATHS:
            by_file.setdefault(value.origin.rpartition(":")[0], []).append(value)
    return [value for of_file in by_file.values() for value in sorted(of_file, key=lambda each: each.key.path == "service")]


def _with_earlier_checks(service_id: str, later: Definition, earlier: Definition) -> Definition:
    """Returns the later definition. As in Consul, it inherits the earlier checks whose IDs it does not use."""
    own = _checks_with_ids(service_id, later)
    own_ids = {check["id"] for check in own}
    inherited = [check for check in _checks_with_ids(service_id, earlier) if check["id"] not in own_ids]
    return {**later, "checks": [*inherited, *own]} if inherited else later


def _checks_with_ids(service_id: str, service: Definition) -> list[Definition]:
    """Fills in the default IDs of ``name_checks``, which depend on the position of a check in its own definition."""
    checks = service.get("checks", ())
    found = []
    for number, check in enumerate(checks, start=1):
        default = f"service:{service_id}" if len(checks) == 1 else f"service:{service_id}:{number}"
        found.append({**check, "id": check.get("id") or default})
    return found


def _refuse_repeated_checks(merged: Merged, diagnostics: Diagnostics) -> None:
    seen: set[str | None] = set()

    def record(check_id: str | None, path: str) -> None:
        if check_id and check_id in seen:
            diagnostics.problem(merged.origins[path], f"the check ID {shown(check_id)} is defined twice")
        seen.add(check_id)

    for path in _SERVICE_PATHS:
        for service in merged.values[path]:
            for check in service.get("checks", ()):
                record(check.get("id"), path)
    for path in ("check", "checks"):
        for check in merged.values[path]:
            record(check.get("id") or check.get("name"), path)
    for path in _SERVICE_PATHS:
        for service in merged.values[path]:
            named = _checks_with_ids(service.get("id") or service.get("name", ""), service)
            for written, check in zip(service.get("checks", ()), named, strict=True):
                if not written.get("id") and check["id"] in seen:
                    message = f"the check ID {shown(check['id'])} is also the default ID of a service's check: only one of them runs"
                    diagnostics.warn(merged.origins[path], message)
