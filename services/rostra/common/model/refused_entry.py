"""Describes a node, service or check whose registration the catalog refuses, so that the agent can show the reason to operators."""

from msgspec import Struct


class RefusedEntry(Struct, frozen=True):
    """A refused check if ``check_id`` is set, else a refused service if ``service_id`` is set, else the node itself. The other fields are
    only for display."""

    service_id: str = ""
    service_name: str = ""
    check_id: str = ""
    source: str = ""
    reason: str = ""
    advice: str = ""
