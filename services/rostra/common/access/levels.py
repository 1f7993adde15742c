"""What a policy can grant: resources, and levels of access to them
(https://developer.hashicorp.com/consul/docs/reference/acl/rule)."""

import enum
from typing import Final


class Level(enum.IntEnum):
    """An access level, which includes the lower ones. ``LIST`` exists only for keys, and allows reading all keys below a prefix in one
    request."""

    DENY = 0
    READ = 1
    LIST = 2
    WRITE = 3

    @property
    def word(self) -> str:
        """The level as policies spell it."""
        return self.name.lower()


class Resource(enum.StrEnum):
    """A kind of resource that ACLs protect. The value is Consul's name for it."""

    ACL = "acl"
    AGENT = "agent"
    EVENT = "event"
    INTENTION = "intention"
    KEY = "key"
    KEYRING = "keyring"
    MESH = "mesh"
    NODE = "node"
    OPERATOR = "operator"
    PEERING = "peering"
    QUERY = "query"
    SERVICE = "service"
    SESSION = "session"

    @property
    def levels(self) -> tuple[Level, ...]:
        """The levels that a rule for this resource can have."""
        return tuple(Level) if self is Resource.KEY else (Level.DENY, Level.READ, Level.WRITE)


UNNAMED: Final = frozenset({Resource.ACL, Resource.KEYRING, Resource.MESH, Resource.OPERATOR, Resource.PEERING})
"""Resources without names: a rule is for the whole resource."""
NAMED: Final = frozenset(Resource) - UNNAMED - {Resource.INTENTION}
"""Resources with a rule for each name or prefix. Intentions have names too, but their rules are part of those for services."""
