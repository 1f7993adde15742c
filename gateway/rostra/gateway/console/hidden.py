"""What the permissions of a token may hide in a response of the console.

The rules of the token decide, not the data. So a response does not reveal whether anything is hidden, and needs nothing of the servers.
"""

from __future__ import annotations

from collections.abc import Sequence

from rostra.common.access.levels import Level, Resource
from rostra.gateway.http.request import Request
from rostra.gateway.http.response import FILTERED, Header


def hidden_from(request: Request, **names: str) -> list[str]:
    """Returns the resources that the token may not read completely, for the field ``hidden``. Each argument is a resource on which the
    response depends, with the one name that matters; empty: all names."""
    caller = request.permissions.caller

    def may_read(resource: Resource, name: str) -> bool:
        return caller.allows(resource, Level.READ, name) if name else caller.allows_all(resource, Level.READ, "")

    return sorted(resource for resource, name in names.items() if not may_read(Resource(resource), name))


def readable_by(request: Request) -> list[str]:
    """Returns the resources of which the token may read at least one name."""
    return sorted(resource.value for resource in Resource if request.permissions.caller.allows_any(resource, Level.READ))


def filter_headers(hidden: Sequence[str]) -> tuple[Header, ...]:
    """The header with which the rest of the API says the same."""
    return (FILTERED,) if hidden else ()
