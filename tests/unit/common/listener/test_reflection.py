"""Our reflection and our copies of the standard contracts, compared with those of gRPC's own packages."""

from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any

import grpc
import pytest
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from grpc_health.v1 import health_pb2
from grpc_reflection.v1alpha import reflection_pb2

from rostra.common.listener.reflection import reflection_handlers
from rostra.v1 import catalog_pb2

CATALOG = "rostra.v1.CatalogService"
HEALTH = "grpc.health.v1.Health"
V1, V1ALPHA = "grpc.reflection.v1.ServerReflection", "grpc.reflection.v1alpha.ServerReflection"


async def ask(service: str = V1, **query: Any) -> Any:
    details: Any = SimpleNamespace(method=f"/{service}/ServerReflectionInfo")
    handler: Any = next(filter(None, (each.service(details) for each in reflection_handlers([CATALOG, HEALTH, "envoy.Undescribed"]))))
    request = reflection_pb2.ServerReflectionRequest(**query)

    async def requests() -> AsyncIterator[Any]:
        yield handler.request_deserializer(request.SerializeToString())

    (sent,) = [handler.response_serializer(each) async for each in handler.stream_stream(requests(), None)]
    response = reflection_pb2.ServerReflectionResponse.FromString(sent)
    assert response.original_request == (request if request.ByteSize() <= 16 * 1024 else type(request)())  # a long one is not repeated
    return response


async def files(**query: Any) -> list[FileDescriptorProto]:
    return [FileDescriptorProto.FromString(each) for each in (await ask(**query)).file_descriptor_response.file_descriptor_proto]


def shape(message: Any) -> list[tuple[object, ...]]:
    return [
        (
            field.full_name,
            field.number,
            field.type,
            field.is_repeated,
            field.containing_oneof and field.containing_oneof.name,
            field.message_type and shape(field.message_type),
            field.enum_type and [(value.name, value.number) for value in field.enum_type.values],
        )
        for field in message.fields
    ]


@pytest.mark.parametrize("service", [V1, V1ALPHA])
async def test_the_services_with_a_description_are_listed(service: str) -> None:
    assert [each.name for each in (await ask(service, list_services="")).list_services_response.service] == [HEALTH, V1, V1ALPHA, CATALOG]
    (file,) = await files(file_containing_symbol=service)
    assert file.service[0].method[0].input_type == f".{service}Request"


@pytest.mark.parametrize("contract", [health_pb2, reflection_pb2])
async def test_a_standard_service_is_described_as_grpc_declares_it(contract: Any) -> None:
    (theirs,) = contract.DESCRIPTOR.services_by_name.values()
    (file,) = await files(file_containing_symbol=theirs.full_name)
    assert await files(file_by_filename=file.name) == [file]
    pool = DescriptorPool()
    pool.Add(file)
    methods = pool.FindServiceByName(theirs.full_name).methods
    assert {method.name for method in methods} == set(theirs.methods_by_name) | ({"List"} if contract is health_pb2 else set())
    for same in theirs.methods:  # older versions of gRPC have no List
        ours = pool.FindMethodByName(same.full_name)
        assert (shape(ours.input_type), shape(ours.output_type)) == (shape(same.input_type), shape(same.output_type))


@pytest.mark.parametrize("symbol", [CATALOG, f"{CATALOG}.ListNodes", "rostra.v1.ListNodesRequest"])
async def test_a_file_comes_first_and_with_all_that_it_imports(symbol: str) -> None:
    found = await files(file_containing_symbol=symbol)
    assert found[0].name == catalog_pb2.DESCRIPTOR.name
    assert sorted(file.name for file in found[1:]) == sorted({name for file in found for name in file.dependency}) != []


@pytest.mark.parametrize(("name", "field"), [("BadRequest", "field_violations"), ("RetryInfo", "retry_delay"), ("ErrorInfo", "reason")])
async def test_error_details_are_described_under_their_standard_names(name: str, field: str) -> None:
    (file,) = await files(file_containing_symbol=f"google.rpc.{name}")
    assert file.name == "google/rpc/status.proto"  # not Google's own file, which another test may have imported
    pool = DescriptorPool()
    pool.Add(file)
    assert pool.FindMessageTypeByName(f"google.rpc.{name}").fields_by_number[1].name == field


async def test_a_type_has_no_extensions() -> None:
    response = (await ask(all_extension_numbers_of_type="rostra.v1.Node")).all_extension_numbers_response
    assert (response.base_type_name, response.extension_number) == ("rostra.v1.Node", [])


@pytest.mark.parametrize(
    ("query", "code"),
    [
        ({"file_by_filename": "none.proto"}, grpc.StatusCode.NOT_FOUND),
        ({"file_containing_symbol": "rostra.v1.None"}, grpc.StatusCode.NOT_FOUND),
        ({"file_containing_symbol": ""}, grpc.StatusCode.NOT_FOUND),
        ({"all_extension_numbers_of_type": "none\0"}, grpc.StatusCode.NOT_FOUND),
        ({"file_containing_extension": {"containing_type": "rostra.v1.Node", "extension_number": 1}}, grpc.StatusCode.NOT_FOUND),
        ({}, grpc.StatusCode.INVALID_ARGUMENT),
        ({"file_by_filename": "a" * 20_000}, grpc.StatusCode.INVALID_ARGUMENT),
    ],
)
async def test_a_request_without_a_result_gets_an_error_message(query: dict[str, Any], code: grpc.StatusCode) -> None:
    assert (await ask(**query)).error_response.error_code == code.value[0]
