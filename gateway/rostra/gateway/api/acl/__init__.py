"""The endpoints of ``/v1/acl``: access control.

``acl``                   policies, roles, tokens, auth methods and binding rules
``requests``              converts request bodies to records; ``records`` converts records to JSON
``invitations``           invitations for new machines
``nodes``                 the admitted nodes
``logins``                login and logout
``authorization_checks``  authorization checks: what a token may do, and why
``templates``             templated policies
"""

from rostra.common.role_clients.access import AccessClient
from rostra.gateway.api.acl.acl import AclEndpoints
from rostra.gateway.api.acl.authorization_checks import AuthorizationEndpoints
from rostra.gateway.api.acl.invitations import InvitationEndpoints
from rostra.gateway.api.acl.logins import LoginEndpoints
from rostra.gateway.api.acl.nodes import NodeEndpoints
from rostra.gateway.api.acl.templates import TemplateEndpoints
from rostra.gateway.api.base.endpoint_group import EndpointContext
from rostra.gateway.api.base.route import Route, Table


def routes(context: EndpointContext, api: AccessClient, table: Table) -> list[Route]:
    groups = (
        AclEndpoints(context, api),
        LoginEndpoints(context, api),
        InvitationEndpoints(context, api),
        NodeEndpoints(context, api),
        TemplateEndpoints(context, api),
    )
    return [*(route for group in groups for route in group.routes()), *AuthorizationEndpoints(context, api).routes(table)]
