"""The limits of virtual nodes."""

from __future__ import annotations

from typing import Final

from msgspec import Struct

from rostra.common.agent_api.rules import CHECK_OUTPUT_MAX_SIZE

MAX_CHECKS: Final = 16
"""For one instance, not counting maintenance."""


class AgentlessSettings(Struct, frozen=True, kw_only=True):
    """The leader's values apply."""

    max_instances: int = 10_000
    max_nodes: int = 10_000
    check_update_interval_s: float = 300.0
    check_output_max_size: int = CHECK_OUTPUT_MAX_SIZE
    discard_check_output: bool = False
