"""A program without an agent, as the catalog is to have it. ``rostra.client.stream`` exports these names."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from rostra.client.values import Service, Status


@dataclass(frozen=True, slots=True)
class Result:
    """The status of a check, and a text about it."""

    status: Status
    output: str = ""


@dataclass(frozen=True, slots=True)
class Program:
    """What the catalog is to have. ``results`` are by check ID."""

    id: str
    node: str
    address: str
    grace: float
    service: Service
    results: Mapping[str, Result]
