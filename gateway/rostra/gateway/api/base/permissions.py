"""The permissions that a route needs (https://developer.hashicorp.com/consul/api-docs, "ACL Required").

These declarations are enforced: the guard (``server/guard``) refuses requests by them, so an edit here changes who may do what. Only
permissions on names that the guard cannot know are checked where the data is: in the catalog, or in the agent for its own state.
``/v1/acl/explain`` shows both kinds.
"""

import enum
from typing import Final

from msgspec import Struct

from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.access.permissions import Permissions
from rostra.views.access.callers import TokenPermissions


class On(enum.Enum):
    """Which names a permission is needed on."""

    PATH = enum.auto()
    """The name in the path."""
    PATH_PREFIX = enum.auto()
    """Every name that starts with the one in the path."""
    AGENT = enum.auto()
    """The node of the agent."""
    BODY_OR_RECORD = enum.auto()
    """A name in the body, or in the record whose ID is in the path."""
    ALL = enum.auto()
    """Every name. Also for resources without names."""


class Requirement(Struct, frozen=True):
    """A permission that a route requires: access to ``resource`` at ``level``, on the names that ``on`` selects."""

    resource: Resource
    level: Level
    on: On = On.ALL
    hides: bool = False
    """If true, a request without the permission succeeds, but its response omits the entries."""
    is_alternative: bool = False
    """If true, this is one of several alternatives, any one of which suffices."""


READ: Final = Level.READ
WRITE: Final = Level.WRITE

SEE_NODES: Final = Requirement(Resource.NODE, READ, hides=True)
SEE_SERVICES: Final = Requirement(Resource.SERVICE, READ, hides=True)
SEE_KEYS: Final = Requirement(Resource.KEY, READ, hides=True)
SEE_SESSIONS: Final = Requirement(Resource.SESSION, READ, hides=True)
WRITE_NODE: Final = Requirement(Resource.NODE, WRITE, On.BODY_OR_RECORD)
WRITE_SERVICE: Final = Requirement(Resource.SERVICE, WRITE, On.BODY_OR_RECORD)

NO_PERMISSIONS: Final = ()
ACL_READ: Final = (Requirement(Resource.ACL, READ),)
ACL_WRITE: Final = (Requirement(Resource.ACL, WRITE),)
OPERATOR_READ: Final = (Requirement(Resource.OPERATOR, READ),)
OPERATOR_WRITE: Final = (Requirement(Resource.OPERATOR, WRITE),)
AGENT_READ: Final = (Requirement(Resource.AGENT, READ, On.AGENT),)
AGENT_WRITE: Final = (Requirement(Resource.AGENT, WRITE, On.AGENT),)

UNCHECKED: Final = TokenPermissions(Caller("unchecked token", Permissions([], datacenter="", default=Level.DENY)), {})
"""The empty permissions of a token that no server could check. Only routes with ``allows_unchecked_token`` accept them."""
