"""Network coordinates (Vivaldi). The distance between two coordinates estimates the round trip time between their nodes."""

from msgspec import Struct

DIMENSIONS = 8


class Coordinate(Struct, frozen=True, gc=False):
    """A point with a height, which stands for the node's access link. All values but ``error`` are in seconds."""

    vector: tuple[float, ...] = (0.0,) * DIMENSIONS
    error: float = 1.5
    adjustment: float = 0.0
    height: float = 1e-5
