"""Validates the ``audit`` block, which has the form of Consul Enterprise's
(https://developer.hashicorp.com/consul/docs/reference/agent/configuration-file/log#audit)."""

from collections.abc import Mapping
from typing import Final

from rostra.config.key import Key, Value
from rostra.config.merged import Merged
from rostra.config.raw_values import Diagnostics, did_you_mean
from rostra.config.rows.telemetry import SINK
from rostra.config.values import from_document, shown

PATH: Final = "audit.sink"
_FIELDS: Final[Mapping[str, Key]] = {key.path: key for key in SINK}


def resolve_audit(merged: Merged, diagnostics: Diagnostics) -> dict[str, Value]:
    """Returns the settings of the audit log's sink by their path in ``Settings``."""
    origin, values = merged.origin(PATH), {name: key.default for name, key in _FIELDS.items()}
    sinks = {name: sink for one in diagnostics.values if one.key.path == PATH for name, sink in one.value.items()}
    if not merged.values["audit.enabled"]:
        diagnostics = Diagnostics()  # discard the problems of a sink that is not used
    if len(sinks) > 1:
        diagnostics.problem(origin, f"{PATH}: only one sink is supported, found {' and '.join(map(shown, sinks))}")
    for name, sink in list(sinks.items())[:1]:
        if isinstance(sink, dict):
            values |= _read(sink, origin, diagnostics)
        else:
            diagnostics.problem(origin, f'{PATH}: expected a named table, as in sink "file" {{ ... }}, not {shown(name)}')
    if merged.values["audit.enabled"] and not diagnostics.problems:
        _check(merged, values, diagnostics)
    mode = int(values["mode"], 8)
    return {f"audit.{key.field}": mode if name == "mode" else values[name] for name, key in _FIELDS.items() if key.field}


def _read(sink: Mapping[str, Value], origin: str, diagnostics: Diagnostics) -> dict[str, Value]:
    values = {}
    for written, value in sink.items():
        key = _FIELDS.get(written.lower())
        if key is None:
            diagnostics.problem(origin, f"unknown key {shown(f'{PATH}.{written}')}{did_you_mean(written.lower(), _FIELDS)}")
            continue
        try:
            values[key.path] = from_document(key, value)
            if key.path == "mode" and not 0 < int(value, 8) <= 0o777:
                raise ValueError
        except ValueError as error:
            reason = f"{shown(value)} is not a valid file mode, such as 0600" if key.path == "mode" else str(error)
            diagnostics.problem(origin, f"{PATH}.{key.path}: {reason}")
            values.pop(key.path, None)
    return values


def _check(merged: Merged, values: Mapping[str, Value], diagnostics: Diagnostics) -> None:
    origin = merged.origin("audit.enabled")
    if not values["path"]:
        diagnostics.problem(origin, 'audit requires a sink with a path, as in sink "file" { path = "/var/log/rostra/audit.json" ... }')
    elif "catalog" not in merged.values["roles"]:
        diagnostics.ignore(origin, "audit has no effect on this node: the servers record the writes of all clients")
