"""The limits of virtual nodes, which hold the services of applications that have no agent."""

from typing import Final

from msgspec import Struct

from rostra.common.agent_api.rules import CHECK_OUTPUT_MAX_SIZE

MAX_CHECKS: Final = 16
"""Maximum number of checks of one instance, not counting its maintenance check."""


class AgentlessSettings(Struct, frozen=True, kw_only=True):
    """The settings for virtual nodes. Only the values on the current leader take effect."""

    max_instances: int = 10_000
    max_nodes: int = 10_000
    check_update_interval_s: float = 300.0
    check_output_max_size: int = CHECK_OUTPUT_MAX_SIZE
    discard_check_output: bool = False
