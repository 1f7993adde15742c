"""Lists in gRPC requests are counted at the listener, before a method sees them."""

from pathlib import Path

import grpc
import pytest
from grpc import aio

from rostra.common.listener.grpc_listener import GrpcListener
from rostra.common.model.list_limits import MAX_ALL_ITEMS, MAX_ITEMS
from rostra.common.rpc.channels import connect
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.request_lists import count_lists
from rostra.common.rpc.status import error_from_rpc
from rostra.errors import BadRequest
from rostra.v1 import agent_pb2, catalog_pb2, command_pb2


def register(**registration) -> catalog_pb2.RegisterRequest:
    return catalog_pb2.RegisterRequest(registration=registration)


OVER = MAX_ITEMS + 1
TOO_LONG = {
    "registration.checks": lambda: register(checks=[{}] * OVER),
    "registration.node.meta": lambda: register(node={"meta": dict.fromkeys(map(str, range(OVER)), "")}),
    "registration.checks[1].definition.header[0].values": lambda: register(
        checks=[{}, {"definition": {"header": {"a": catalog_pb2.HeaderValues(values=[""] * OVER)}}}]
    ),
    "group.commands[0].group.commands": lambda: command_pb2.Command(group={"commands": [{"group": {"commands": [{}] * OVER}}]}),
    "checks": lambda: agent_pb2.RegisterServiceRequest(checks=[{}] * 1026),
}


@pytest.mark.parametrize("field", TOO_LONG)
def test_the_refusal_names_the_list(field: str) -> None:
    with pytest.raises(BadRequest, match=r"items, which exceeds the limit of \d+") as refusal:
        count_lists(TOO_LONG[field]())
    assert refusal.value.field == field


def test_many_lists_have_a_limit_together() -> None:
    with pytest.raises(BadRequest, match=f"exceeds the limit of {MAX_ALL_ITEMS} items in total"):
        count_lists(register(checks=[{"service_tags": [""] * MAX_ITEMS}] * 8))


@pytest.mark.ci
@pytest.mark.parametrize("method", ["Unary", "Watch", "Both"])
async def test_a_method_gets_the_longest_list_and_not_a_longer_one(method: str, tmp_path: Path) -> None:
    seen = []

    async def unary(request, context) -> bytes:
        seen.append(len(request.registration.checks))
        return b""

    async def watch(request, context):
        yield await unary(request, context)

    async def both(requests, context):
        async for request in requests:
            yield await unary(request, context)

    read, handlers = catalog_pb2.RegisterRequest.FromString, Handlers()
    handlers.add_registered_method_handlers(
        "test",
        {
            "Unary": grpc.unary_unary_rpc_method_handler(unary, read),
            "Watch": grpc.unary_stream_rpc_method_handler(watch, read),
            "Both": grpc.stream_stream_rpc_method_handler(both, read),
        },
    )
    listener = GrpcListener("door", [f"unix:{tmp_path}/d.sock"], handlers, {})
    await listener.start()
    try:
        async with connect(f"unix:{tmp_path}/d.sock") as channel:

            async def ask(checks: int) -> list[bytes]:
                call = channel.stream_stream(f"/test/{method}")(iter([register(checks=[{}] * checks).SerializeToString()]), timeout=20)
                return [response async for response in call]

            assert await ask(MAX_ITEMS) == [b""]
            with pytest.raises(aio.AioRpcError) as refusal:
                await ask(OVER)
    finally:
        await listener.stop()
    assert error_from_rpc(refusal.value).field == "registration.checks"
    assert seen == [MAX_ITEMS]
