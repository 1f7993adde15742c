"""Returns Consul's HTTP status for writes that the catalog rejects."""

from collections.abc import Awaitable

from rostra.errors import BadRequest, Conflict
from rostra.gateway.http.response import HttpError


async def refused_as_in_consul[T](work: Awaitable[T]) -> T:
    """Awaits a write and returns its result. If the catalog rejects the write, raises an error with status 500, as in Consul."""
    try:
        return await work
    except (BadRequest, Conflict) as error:
        raise HttpError(500, str(error)) from error
