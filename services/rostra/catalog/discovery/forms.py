"""Defines how CatalogService builds its lists of nodes, instances and checks from the entries of a topic. Pure.

Each ``ListForm`` says which records an entry contains, how they are sorted, and which protobuf message represents them.
"""

from collections.abc import Sequence
from functools import partial
from typing import Final

from msgspec.structs import replace

from rostra.catalog.discovery.instances import instance_message
from rostra.catalog.store.store import fold
from rostra.catalog.topics.listing import ListForm
from rostra.common.model.catalog import Check, ServiceInstance
from rostra.common.model.proto import check_to_proto, instance_to_proto, node_to_proto
from rostra.v1 import catalog_pb2


def check_message(check: Check, *, without_output: bool) -> catalog_pb2.Check:
    return check_to_proto(replace(check, output="") if without_output else check)


def _service_checks(instance: ServiceInstance) -> Sequence[Check]:
    return [check for check in instance.checks if check.service_id]


NODES: Final = ListForm(
    records=lambda node: (node,),
    key=lambda node: (fold(node.name),),
    message=node_to_proto,
    is_as_published=True,
)
INSTANCES: Final = ListForm(
    records=lambda instance: (instance,),
    key=lambda instance: (fold(instance.node.name), fold(instance.service.id)),
    message=instance_to_proto,
    is_as_published=True,
)
CHECKS: Final = ListForm(
    records=lambda value: (value,) if isinstance(value, Check) else (),  # the topic of a node also has other values
    key=lambda check: (fold(check.node), fold(check.check_id)),
    message=check_to_proto,
    is_as_published=True,
)
SERVICE_CHECKS: Final = ListForm(
    records=_service_checks,
    key=lambda check: (fold(check.node), fold(check.service_id), fold(check.check_id)),
    message=check_to_proto,
    is_as_published=False,
)
WITHOUT_OUTPUTS: Final = {
    INSTANCES: replace(INSTANCES, message=partial(instance_message, without_outputs=True), is_as_published=False),
    CHECKS: replace(CHECKS, message=partial(check_message, without_output=True), is_as_published=False),
    SERVICE_CHECKS: replace(SERVICE_CHECKS, message=partial(check_message, without_output=True), is_as_published=False),
}
"""The variant of each form for requests that set ``without_check_outputs``."""
