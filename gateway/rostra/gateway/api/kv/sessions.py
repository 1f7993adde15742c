"""``/v1/session``. Reads are served from views (``watched``). https://developer.hashicorp.com/consul/api-docs/session"""

from collections.abc import Sequence
from functools import partial

from rostra.common.access.levels import Resource
from rostra.common.model.virtual_nodes import VIRTUAL_PREFIX
from rostra.errors import NotFound
from rostra.gateway.api.base.endpoint_group import EndpointGroup
from rostra.gateway.api.base.permissions import READ, SEE_SESSIONS, WRITE, On, Requirement
from rostra.gateway.api.base.rejected_writes import refused_as_in_consul
from rostra.gateway.api.base.route import JSON_ONLY, TENANCY_CHECKS, UNKNOWN_NAME, RateLimiting, Route
from rostra.gateway.api.discovery.catalog import CatalogRoutes
from rostra.gateway.api.kv import watched
from rostra.gateway.api.kv.session_records import session_json
from rostra.gateway.api.kv.session_requests import SessionBody, names_node, new_session, required_session_id
from rostra.gateway.http.encoding import join_list
from rostra.gateway.http.request import Request, check_read_parameters
from rostra.gateway.http.response import HttpError, HttpResponse


class SessionEndpoints(EndpointGroup):
    """The endpoints for sessions. A rejected write changes nothing."""

    def routes(self, catalog: CatalogRoutes) -> Sequence[Route]:
        write = partial(Route, permissions=(Requirement(Resource.SESSION, WRITE, On.BODY_OR_RECORD),), parameters=("dc",),
                        checks=(*TENANCY_CHECKS, check_read_parameters), responses=JSON_ONLY)  # fmt: skip
        of_node = Requirement(Resource.SESSION, READ, On.PATH, hides=True)
        return [
            catalog.route("/v1/session/info/{session}", "Shows a session.", watched.session, (SEE_SESSIONS,)),
            catalog.route("/v1/session/node/{node}", "Lists the sessions of a node.", watched.node_sessions, (of_node,)),
            catalog.route("/v1/session/list", "Lists the sessions.", watched.sessions, (SEE_SESSIONS,)),
            write("PUT", "/v1/session/create", "Creates a session.", self.create, body=SessionBody),
            write("PUT", "/v1/session/destroy/{session}", "Destroys a session.", self.destroy),
            write("PUT", "/v1/session/renew/{session}", "Renews a session.", self.renew, rated=RateLimiting.NEVER, errors=UNKNOWN_NAME),
        ]

    async def create(self, request: Request) -> HttpResponse:
        """Creates a session. At a replica (a gateway without a node), the default node is a virtual node for the client, or a server's node
        if the virtual node cannot hold the session."""
        replica = self._backends.replica
        if replica is not None and not self._remote_datacenter(request) and not names_node(request.body):
            replica.note_client(request.client, request.headers)
            if created := await refused_as_in_consul(replica.create_session(new_session(request.body, VIRTUAL_PREFIX))):
                return self._json(request, {"ID": created})
        session = new_session(request.body, self._settings.node_name if replica is None else await replica.server_node())
        session_id, _ = await refused_as_in_consul(self._backends.sessions.of(self._remote_datacenter(request)).create(session))
        return self._json(request, {"ID": session_id})

    async def destroy(self, request: Request) -> HttpResponse:
        """Destroys a session. Returns ``true`` also for an unknown one."""
        await refused_as_in_consul(self._backends.sessions.of(self._remote_datacenter(request)).destroy(required_session_id(request.tail)))
        return self._json(request, True)

    async def renew(self, request: Request) -> HttpResponse:
        """Renews a session. A header says when it really expires, which by default is after twice its TTL."""
        session_id = required_session_id(request.tail)
        try:
            session, expires_in_s = await self._backends.sessions.of(self._remote_datacenter(request)).renew(session_id)
        except NotFound:
            raise HttpError(404, f"Session id '{request.tail}' not found") from None
        expiry_header = () if expires_in_s is None else ((b"X-Rostra-Session-Ends-In", b"%.1f" % expires_in_s),)
        return self._encoded(request, join_list([session_json(session)]), expiry_header)
