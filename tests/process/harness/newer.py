"""Answers of rostra without the fields that Consul 1.8.7 does not have yet."""

from typing import Any


def without_newer_fields(value: Any) -> Any:
    """Leaves out ``Datacenter`` of the agent's services, and ``Interval``, ``Timeout`` and ``ExposedPort`` of its checks."""
    if isinstance(value, list):
        return [without_newer_fields(item) for item in value]
    if not isinstance(value, dict):
        return value
    newer = {"Interval", "Timeout", "ExposedPort"} if "CheckID" in value else {"Datacenter"} if "EnableTagOverride" in value else set()
    return {name: without_newer_fields(item) for name, item in value.items() if name not in newer}
