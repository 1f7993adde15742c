"""Maps a container engine's response to service instances."""

from typing import Any

import msgspec

from rostra.local.sources.container_endpoints import Rules
from rostra.local.sources.container_instances import group_of
from rostra.local.sources.container_responses import Container, Surroundings
from rostra.local.sources.feed import Group

HERE = "10.0.0.1"


def decoded(response: dict[str, Any]) -> Container:
    return msgspec.json.decode(msgspec.json.encode(response), type=Container)


def mapped(response: dict[str, Any], *signals: str, around: Surroundings | None = None, **rules: Any) -> Group:
    return group_of(decoded(response), Rules("n1", HERE, **rules), signals, around or Surroundings())
