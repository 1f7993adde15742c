"""Converts the settings of the process to its rate limits."""

from __future__ import annotations

from rostra.agent.config import Settings
from rostra.common.rpc.rates import RateSettings


def rate_settings(settings: Settings, *, has_catalog: bool) -> RateSettings:
    """``limits.request_limits`` protects a server, so it applies only in a process with a catalog."""
    limits = settings.limits
    return RateSettings(
        rpc_rate=limits.rpc_rate,
        rpc_max_burst=limits.rpc_max_burst,
        mode=limits.request_mode if has_catalog else "disabled",
        read_rate=limits.read_rate,
        write_rate=limits.write_rate,
    )
