"""The size of a view, which ``limits.max_view_bytes`` limits, covers the gRPC fragments and lists of its instances."""

import gc
import tracemalloc

import pytest

from rostra.common.access.caller import unrestricted
from rostra.common.filters import schemas_of
from rostra.common.model.catalog import Check, HealthStatus, Node, Service, ServiceInstance
from rostra.common.model.proto_topics import entry_from_proto, entry_to_proto
from rostra.common.model.topics import Entry, Topic, TopicKind, instance_key
from rostra.v1.catalog_pb2 import WatchServiceInstancesRequest
from rostra.v1.common_pb2 import ReadMeta
from rostra.views.instances.selected import Selection, ServiceState, select
from rostra.views.view import View

pytestmark = pytest.mark.ci


def received(node, meta_bytes, output_bytes):
    service = Service("web-1", "web", meta={"text": node.ljust(meta_bytes)})
    check = Check(node, "alive", "alive", HealthStatus.PASSING, output=node.ljust(output_bytes))
    instance = ServiceInstance(Node(node, "10.0.0.1"), service, (check,))
    return entry_from_proto(entry_to_proto(Entry(instance_key(node, service.id), 1, instance)))


@pytest.mark.parametrize(("meta_bytes", "output_bytes"), [(0, 0), (16_000, 0), (0, 4000)])
async def test_the_size_of_a_view_covers_its_grpc_fragments(meta_bytes, output_bytes):
    view, schema = View(Topic(TopicKind.SERVICE, "web")), schemas_of("dc1").instance
    state = ServiceState(view, ReadMeta(), unrestricted())
    tracemalloc.start()
    try:
        view.load("history", 1, [received(f"node-{number}", meta_bytes, output_bytes) for number in range(200)])
        for number in range(20):
            request = WatchServiceInstancesRequest(without_check_outputs=bool(number % 2), options={"filter": f"Service.Port != 8{number}"})
            assert len((await select(state, Selection.of(request, schema))).contents) == len(view)
        gc.collect()
        used, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert used + len(view) * (meta_bytes + output_bytes) <= view.size, "one JSON copy of the texts must fit too"
