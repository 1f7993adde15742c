"""The writes of ``/v1/session``. ``CatalogReads`` has the reads. https://developer.hashicorp.com/consul/api-docs/session"""

from __future__ import annotations

from rostra.errors import NotFound
from rostra.gateway.api.base.refusals import refused_as_in_consul
from rostra.gateway.api.base.remote_datacenters import other_datacenter
from rostra.gateway.api.base.upstreams import SessionApi
from rostra.gateway.api.kv.session_records import session_json
from rostra.gateway.api.kv.session_requests import new_session, required_session_id
from rostra.gateway.http.answer import Answer, HttpError
from rostra.gateway.http.encoding import join_list
from rostra.gateway.http.render import render_encoded, render_json
from rostra.gateway.http.request import Request, check_namespace, check_partition, check_read_parameters
from rostra.gateway.settings import GatewaySettings


class SessionEndpoints:
    """Each public method is an endpoint. A refused write changes nothing."""

    def __init__(self, sessions: SessionApi, settings: GatewaySettings) -> None:
        self._sessions = sessions
        self._settings = settings

    async def create(self, request: Request) -> Answer:
        datacenter = self._datacenter(request)
        session = new_session(request.body, self._settings.node_name)
        session_id = await refused_as_in_consul(self._sessions.create(session, datacenter))
        return render_json(request, {"ID": session_id}, self._settings)

    async def destroy(self, request: Request) -> Answer:
        """Answers ``true`` also for an unknown session."""
        datacenter = self._datacenter(request)
        await refused_as_in_consul(self._sessions.destroy(required_session_id(request.tail), datacenter))
        return render_json(request, True, self._settings)

    async def renew(self, request: Request) -> Answer:
        """The header says when the session really ends. By default that is after twice its time to live."""
        datacenter = self._datacenter(request)
        session_id = required_session_id(request.tail)
        try:
            session, ends_in_s = await self._sessions.renew(session_id, datacenter)
        except NotFound:
            raise HttpError(404, f"Session id '{request.tail}' not found") from None
        answer = render_encoded(request, join_list([session_json(session)]), self._settings)
        if ends_in_s is None:
            return answer
        return Answer(answer.status, (*answer.headers, (b"X-Rostra-Session-Ends-In", b"%.1f" % ends_in_s)), answer.body)

    def _datacenter(self, request: Request) -> str:
        """The other datacenter that the request names, or an empty string. Refuses invalid parameters."""
        check_partition(request)
        check_namespace(request)
        check_read_parameters(request)
        return other_datacenter(request.parameters.get("dc"), self._settings.datacenter)
