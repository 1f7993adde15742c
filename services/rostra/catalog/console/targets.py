"""What a check looks at and how often, in a few words."""

from __future__ import annotations

from rostra.common.durations import format_go_duration
from rostra.common.model.check_kinds import CHECK_KINDS, CheckDefinition


def target_of(definition: CheckDefinition) -> str:
    """For example ``GET http://10.0.3.17:8080/health every 10s``; empty if the catalog does not know. Arguments of scripts are left out,
    because they may contain secrets."""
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
