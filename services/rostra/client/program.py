"""The values that describe an application which registers itself over gRPC, without an agent. ``rostra.client.stream`` exports these
names."""

from collections.abc import Mapping
from dataclasses import dataclass

from rostra.client.values import Service, Status


@dataclass(frozen=True, slots=True)
class Result:
    """The status of a check, and its output."""

    status: Status
    output: str = ""


@dataclass(frozen=True, slots=True)
class Program:
    """The desired catalog state of one application: its node, its service, and the check ``results`` by check ID. ``grace`` is how many
    seconds it stays registered without a connection. ``is_address_detected`` means that the user gave no ``address``."""

    id: str
    node: str
    address: str
    grace: float
    service: Service
    results: Mapping[str, Result]
    is_address_detected: bool = False
