"""Prepared queries.

``queries``   the endpoints of ``/v1/query``
``requests``  from a body to a query
``records``   the JSON of queries and of what they find
"""

from rostra.gateway.api.base.route import Route
from rostra.gateway.api.base.subject import Context
from rostra.gateway.api.queries.queries import QueryEndpoints


def routes(context: Context) -> list[Route]:
    return [*QueryEndpoints(context).routes()]
