"""Long lists for a plain grpcio client with its default options, which takes messages of 4 MiB."""

import grpc
import pytest

from rostra.v1 import catalog_pb2 as catalog
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub
from tests.support.waiting import eventually

from .long_lists import LIMIT_S, check_long_lists

pytestmark = pytest.mark.process


def test_a_list_is_whole_while_a_client_takes_it_and_then_has_pages_and_parts(node):
    check_long_lists(node, node)


@pytest.mark.parametrize("consistency", ["CONSISTENCY_UNSPECIFIED", "CONSISTENCY_STALE"])
def test_near_agent_sorts_from_the_node_that_receives_the_call(node, consistency):
    request = catalog.ListServiceInstancesRequest(service="consul", near="_agent", options={"consistency": consistency})
    with grpc.insecure_channel(node.grpc_address) as channel:
        eventually(lambda: CatalogServiceStub(channel).ListServiceInstances(request, timeout=LIMIT_S).sorted, LIMIT_S)
