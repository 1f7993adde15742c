"""A gRPC call without generated stubs, as grpcurl makes it."""

import grpc
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import ProtoReflectionDescriptorDatabase

from .defaults import SOON_S


def call(address, path, token="", **fields):
    """Calls ``SERVICE/METHOD`` of ``rostra.v1``, and returns its first response."""
    service, _, name = path.partition("/")
    with grpc.insecure_channel(address) as channel:
        pool = DescriptorPool(ProtoReflectionDescriptorDatabase(channel))
        method = pool.FindServiceByName(f"rostra.v1.{service}").FindMethodByName(name)
        request = GetMessageClass(method.input_type)(**fields).SerializeToString()
        responses = channel.unary_stream(f"/rostra.v1.{path}")(request, timeout=SOON_S, metadata=[("x-consul-token", token)])
        return GetMessageClass(method.output_type).FromString(next(responses))
