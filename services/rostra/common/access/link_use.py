"""The permissions that a token needs to read through a link to another cluster (docs/design/admission.md#links-between-secure-clusters)."""

from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.errors import PermissionDenied


def require_link_use(caller: Caller) -> None:
    """Raises ``PermissionDenied`` unless the caller may read all nodes and services. Rules for single names do not count, because a name
    can mean something else in the other cluster."""
    for resource in (Resource.NODE, Resource.SERVICE):
        if not caller.allows_all(resource, Level.READ, ""):
            raise PermissionDenied(f"{caller.refusal(resource, Level.READ, None)} on all {resource}s, which a linked cluster requires")
