"""Converts an instance to the message that lists and prepared queries return."""

from msgspec.structs import replace

from rostra.common.model.catalog import ServiceInstance
from rostra.common.model.proto import instance_to_proto
from rostra.v1 import catalog_pb2


def instance_message(instance: ServiceInstance, *, without_outputs: bool) -> catalog_pb2.ServiceInstance:
    if without_outputs:
        instance = replace(instance, checks=tuple(replace(check, output="") for check in instance.checks))
    return instance_to_proto(instance)
