"""Reads the catalog state that the leader has reconciled."""

from rostra.common.model.catalog import HealthStatus
from rostra.common.model.members import Member

from ..conftest import World
from ..helpers import ID_3, Book, member


def book(world: World) -> Book:
    return Book(world.role.driver.state)


def health(world: World, name: str) -> HealthStatus | None:
    check = book(world).check(name, "serfHealth")
    return None if check is None else check.status


def a_server(name: str = "s") -> Member:
    return member(name, server=True, id=ID_3)
