"""Determines what a token's permissions may hide in a console response.

This depends only on the token's rules, not on the data. So it does not reveal whether anything is hidden, and needs no server.
"""

from collections.abc import Sequence

from rostra.common.access.levels import Level, Resource
from rostra.gateway.http.request import Request
from rostra.gateway.http.response import FILTERED, Header


def hidden_from(request: Request, **names: str) -> list[str]:
    """Returns the resources that the token may not read completely, for the field ``hidden``. Each keyword is a resource that the response
    depends on. Its value is the one name that matters, or an empty string for all names."""
    caller = request.permissions.caller

    def may_read(resource: Resource, name: str) -> bool:
        return caller.allows(resource, Level.READ, name) if name else caller.allows_all(resource, Level.READ, "")

    return sorted(resource for resource, name in names.items() if not may_read(Resource(resource), name))


def readable_by(request: Request) -> list[str]:
    """Returns the resources of which the token may read at least one name."""
    return sorted(resource.value for resource in Resource if request.permissions.caller.allows_any(resource, Level.READ))


def filter_headers(hidden: Sequence[str]) -> tuple[Header, ...]:
    """Returns the header that marks a filtered response in the rest of the API, if anything is ``hidden``."""
    return (FILTERED,) if hidden else ()
