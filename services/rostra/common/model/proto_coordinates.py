"""Converts network coordinates to protobuf messages and back. Unlike ``proto``, it does not load the catalog's contracts."""

from collections.abc import Iterable

from rostra.common.model.coordinates import Coordinate
from rostra.v1 import gossip_pb2


def coordinate_to_proto(coordinate: Coordinate) -> gossip_pb2.Coordinate:
    return gossip_pb2.Coordinate(vec=coordinate.vector, error=coordinate.error, adjustment=coordinate.adjustment, height=coordinate.height)


def coordinate_from_proto(message: gossip_pb2.Coordinate) -> Coordinate:
    return Coordinate(tuple(message.vec), message.error, message.adjustment, message.height)


def coordinates_from_proto(messages: Iterable[gossip_pb2.MemberCoordinate]) -> dict[str, Coordinate]:
    return {message.name: coordinate_from_proto(message.coordinate) for message in messages}
