"""Asks the catalog whether a node without the local role has entries that need it."""

from collections.abc import Awaitable

from rostra.agent.context import ProcessContext
from rostra.agent.upstream.any_catalog import call_catalog
from rostra.common.model.catalog import CONSUL_SERVICE, SERF_HEALTH
from rostra.common.role_clients.calls import response_of
from rostra.common.rpc.caller import acting_for
from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.rpc.pages import all_pages
from rostra.errors import PermissionDenied
from rostra.v1.catalog_pb2 import Check, ListNodeServicesRequest, ListNodeServicesResponse
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub


async def has_services(process: ProcessContext, *, needs_proof: bool = False) -> bool:
    """Whether the catalog has services or checks of this node besides the built-in ones. True if the agent token cannot read them all.

    With ``needs_proof``, only a visible check that an agent has run counts. Any other entry can also exist on a node without the local
    role.
    """

    def read_page(after: str) -> Awaitable[ListNodeServicesResponse]:
        request = ListNodeServicesRequest(node=process.identity.name, paged=True, after=after, without_check_outputs=True)
        return call_catalog(process, lambda to: response_of(CatalogServiceStub(to).ListNodeServices(request, timeout=HOLD_S)))

    try:
        with acting_for(process.tokens.for_agent if process.tokens is not None else ""):
            async for page in all_pages(read_page):
                if any(map(_is_run_by_agent, page.checks)) or (not needs_proof and _may_have_entries(page)):
                    return True
    except PermissionDenied:
        return not needs_proof
    return False


def _is_run_by_agent(check: Check) -> bool:
    """Whether an agent runs this check. An agent sends a check's type to the catalog, but not its definition."""
    return bool(check.type) and not check.HasField("definition")


def _may_have_entries(page: ListNodeServicesResponse) -> bool:
    has_checks = any(check.check_id != SERF_HEALTH for check in page.checks)
    return page.meta.may_hide or has_checks or any(service.id != CONSUL_SERVICE for service in page.services)
