"""Implements gRPC server reflection, which describes the services of a listener
(https://github.com/grpc/grpc/blob/master/doc/server-reflection.md)."""

from collections.abc import AsyncIterator, Callable, Container, Iterable, Sequence
from functools import cache
from operator import methodcaller
from typing import Any, Final

import grpc
from google.protobuf import descriptor_pool
from google.protobuf.descriptor import FileDescriptor
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from rostra.common.listener.intake import WINDOW_BYTES
from rostra.standard import health_pb2, reflection_pb2, status_pb2
from rostra.standard.reflection_pb2 import ServerReflectionRequest, ServerReflectionResponse

_PACKAGES: Final = ("grpc.reflection.v1", "grpc.reflection.v1alpha")
"""The two versions of the protocol have the same messages. Many clients know only the second."""
SERVICES: Final = tuple(f"{package}.ServerReflection" for package in _PACKAGES)
_STANDARD: Final = {
    "grpc.health.v1": health_pb2.DESCRIPTOR,
    "google.rpc": status_pb2.DESCRIPTOR,
    **dict.fromkeys(_PACKAGES, reflection_pb2.DESCRIPTOR),
}
"""rostra's copies of the standard protobuf files (``rostra.standard``), by the package name under which clients know them."""


def reflection_handlers(services: Iterable[str], served: Container[str] | None = None) -> list[grpc.GenericRpcHandler]:
    """Returns the reflection handlers. They list ``services`` and reflection itself, except services without a descriptor, such as Envoy's.

    With ``served``, only the methods of ``rostra.v1`` that have these paths are described.
    """
    names = sorted(service for service in (*services, *SERVICES) if _find(methodcaller("FindServiceByName", service)))

    @cache
    def describe(file: FileDescriptor) -> bytes:
        return file.serialized_pb if served is None or file.package != "rostra.v1" else _only_served(file, served)

    async def serve(requests: AsyncIterator[ServerReflectionRequest | None], context: Any) -> AsyncIterator[ServerReflectionResponse]:
        async for request in requests:
            yield _respond(request, names, describe)

    codec = _decode, ServerReflectionResponse.SerializeToString
    methods: dict[str, Any] = {"ServerReflectionInfo": grpc.stream_stream_rpc_method_handler(serve, *codec)}
    return [grpc.method_handlers_generic_handler(service, methods) for service in SERVICES]


def _decode(data: bytes) -> ServerReflectionRequest | None:
    """Parses a request. Returns None if it is longer than any valid name, because the response would echo it."""
    return ServerReflectionRequest.FromString(data) if len(data) <= WINDOW_BYTES else None


def _respond(
    request: ServerReflectionRequest | None, services: Sequence[str], describe: Callable[[FileDescriptor], bytes]
) -> ServerReflectionResponse:
    if request is None:
        return _refused(ServerReflectionResponse(), grpc.StatusCode.INVALID_ARGUMENT)
    response = ServerReflectionResponse(original_request=request)
    file = None
    match request.WhichOneof("message_request"):
        case "list_services":
            response.list_services_response.service.extend(reflection_pb2.ServiceResponse(name=name) for name in services)
        case "file_by_filename":
            file = _find(lambda pool: pool.FindFileByName(request.file_by_filename))
        case "file_containing_symbol":
            method = _find(lambda pool: pool.FindMethodByName(request.file_containing_symbol))  # FindFileContainingSymbol finds no methods
            file = _find(lambda pool: pool.FindFileContainingSymbol(request.file_containing_symbol))
            file = method.containing_service.file if method else file
        case "all_extension_numbers_of_type":
            if kind := _find(lambda pool: pool.FindMessageTypeByName(request.all_extension_numbers_of_type)):
                response.all_extension_numbers_response.base_type_name = kind.full_name
        case "file_containing_extension":
            pass  # no contract has extensions
        case _:
            return _refused(response, grpc.StatusCode.INVALID_ARGUMENT)
    if file is not None:
        response.file_descriptor_response.file_descriptor_proto.extend(map(describe, _with_imports(file).values()))
    return response if response.HasField("message_response") else _refused(response, grpc.StatusCode.NOT_FOUND)


def _refused(response: ServerReflectionResponse, code: grpc.StatusCode) -> ServerReflectionResponse:
    response.error_response.error_code, response.error_response.error_message = code.value
    return response


def _only_served(file: FileDescriptor, served: Container[str]) -> bytes:
    described = FileDescriptorProto.FromString(file.serialized_pb)
    for service in described.service:
        for index in reversed(range(len(service.method))):
            if f"/{file.package}.{service.name}/{service.method[index].name}" not in served:
                del service.method[index]
    return described.SerializeToString()


def _with_imports(file: FileDescriptor) -> dict[str, FileDescriptor]:
    """Returns the file and its transitive imports by name, with the file itself first."""
    files = {file.name: file}
    for imported in file.dependencies:
        files |= _with_imports(imported)
    return files


def _find[T](look_up: Callable[[Any], T]) -> T | None:
    for pool in (_standard_pool(), descriptor_pool.Default()):
        try:
            return look_up(pool)
        except KeyError:
            continue
    return None


@cache
def _standard_pool() -> descriptor_pool.DescriptorPool:
    """Returns a pool with the standard services and error details under their real names. In the default pool these would collide with
    gRPC's own stubs."""
    pool = descriptor_pool.DescriptorPool()
    for package, ours in _STANDARD.items():
        file = FileDescriptorProto.FromString(ours.serialized_pb)
        file.name, file.package = file.name.replace("rostra/standard", package.replace(".", "/")), package
        messages = (each for outer in file.message_type for each in (outer, *outer.nested_type))
        for field in (field for message in messages for field in message.field if field.type_name):
            field.type_name = field.type_name.replace(ours.package, package)
        for method in (method for service in file.service for method in service.method):
            method.input_type = method.input_type.replace(ours.package, package)
            method.output_type = method.output_type.replace(ours.package, package)
        pool.AddSerializedFile(file.SerializeToString())
    return pool
