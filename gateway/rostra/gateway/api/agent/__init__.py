"""The endpoints that concern the agent that receives the request.

``agent``           the agent itself, with the JSON of its ``members`` and ``metrics``
``service_metrics`` the health of each service, for Prometheus
``local``           services and checks of this agent
``ca_roots``        the CA certificates: ``/v1/connect/ca/roots``
``events``          ``/v1/event``
``dns_over_https``  ``/dns-query``
"""

from rostra.gateway.api.agent.agent import AgentEndpoints
from rostra.gateway.api.agent.ca_roots import CaRootEndpoints
from rostra.gateway.api.agent.dns_over_https import DnsOverHttps
from rostra.gateway.api.agent.events import EventEndpoints
from rostra.gateway.api.agent.local import LocalEndpoints
from rostra.gateway.api.base.endpoint_group import EndpointContext
from rostra.gateway.api.base.route import Route


def routes(context: EndpointContext) -> list[Route]:
    groups = (AgentEndpoints, LocalEndpoints, EventEndpoints, DnsOverHttps, CaRootEndpoints)
    return [route for group in groups for route in group(context).routes()]
