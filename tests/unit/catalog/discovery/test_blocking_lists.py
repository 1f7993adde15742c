"""The index of a list rises with each change of its response, so a blocking query returns."""

from rostra.common.model.catalog import Deregistration
from rostra.v1.catalog_pb2 import ListNodeServicesRequest, ListServicesRequest
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub

from ..conftest import World
from ..helpers import ID_1, registration, service


async def test_services_by_node_metadata_change_with_a_tag_that_another_node_already_has(in_process_world: World) -> None:
    await in_process_world.client.register(registration("a", service=service(tags=("v2",))))
    await in_process_world.client.register(registration("b", meta={"zone": "b"}, service=service()))
    index = await in_process_world.client.register(registration("b", meta={"zone": "b"}, service=service(tags=("v2",))))
    response = await CatalogServiceStub(in_process_world.channel).ListServices(ListServicesRequest(node_meta={"zone": "b"}))
    assert (response.services[0].tags, response.meta.index) == (["v2"], index)


async def test_a_node_that_is_read_by_id_changes_when_it_is_removed(in_process_world: World) -> None:
    read = CatalogServiceStub(in_process_world.channel).ListNodeServices
    await in_process_world.client.register(registration("a", node_id=ID_1))
    index = await in_process_world.client.deregister(Deregistration("a"))
    assert (await read(ListNodeServicesRequest(node=ID_1))).meta.index == index
    assert (await read(ListNodeServicesRequest(node="other"))).meta.index < index
