"""The cluster-wide operations that an agent performs through gossip, and the permission that each one needs."""

import enum

from rostra.common.access.levels import Level, Resource


class GossipOperation(enum.Enum):
    """A keyring operation or a forced leave. The values match the protobuf enum."""

    LIST_KEYS = 1
    INSTALL_KEY = 2
    USE_KEY = 3
    REMOVE_KEY = 4
    FORCE_LEAVE = 5

    @property
    def required_permission(self) -> tuple[Resource, Level]:
        resource = Resource.OPERATOR if self is GossipOperation.FORCE_LEAVE else Resource.KEYRING
        return resource, Level.READ if self is GossipOperation.LIST_KEYS else Level.WRITE
