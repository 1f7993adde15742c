"""The endpoints that concern the agent that receives the request.

``agent``           the agent itself, with the JSON of its ``members`` and ``metrics``
``local``           services and checks of this agent
``authorities``     the CA certificates: ``/v1/connect/ca/roots``
``events``          ``/v1/event``
``dns_over_https``  ``/dns-query``
"""

from rostra.gateway.api.agent.agent import AgentEndpoints
from rostra.gateway.api.agent.authorities import AuthorityEndpoints
from rostra.gateway.api.agent.dns_over_https import DnsOverHttps
from rostra.gateway.api.agent.events import EventEndpoints
from rostra.gateway.api.agent.local import LocalEndpoints
from rostra.gateway.api.base.route import Route
from rostra.gateway.api.base.subject import Context


def routes(context: Context) -> list[Route]:
    subjects = (AgentEndpoints, LocalEndpoints, EventEndpoints, DnsOverHttps, AuthorityEndpoints)
    return [route for subject in subjects for route in subject(context).routes()]
