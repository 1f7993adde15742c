"""Reads the counter of refused requests."""

from prometheus_client import REGISTRY


def refused(why: str) -> float:
    return REGISTRY.get_sample_value("rostra_gateway_refused_total", {"why": why}) or 0.0
