"""An entry of a node that the catalog refuses."""

from __future__ import annotations

from msgspec import Struct


class RefusedEntry(Struct, frozen=True):
    """A check if it has ``check_id``, else a service if it has ``service_id``, else the node itself. The other fields are for people."""

    service_id: str = ""
    service_name: str = ""
    check_id: str = ""
    source: str = ""
    reason: str = ""
    advice: str = ""
