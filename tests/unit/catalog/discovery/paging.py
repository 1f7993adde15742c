"""Registers many instances, and reads them in pages."""

from google.protobuf import message_factory

from rostra.common.listener.forward import SERVICES
from rostra.common.model.catalog import Check, Deregistration, Node, Registration, Service
from rostra.common.rpc.caller import acting_for

from ..guarded import MANAGEMENT

RULES = "".join(
    f'{resource}_prefix "" {{ policy = "read" }} {resource}_prefix "hidden" {{ policy = "deny" }} '
    for resource in ("node", "service", "session", "query")
)


async def ask(world, name, secret=MANAGEMENT, **fields):
    (method,) = [each.methods_by_name[name] for each in SERVICES.values() if name in each.methods_by_name]
    request, response = map(message_factory.GetMessageClass, (method.input_type, method.output_type))
    path = f"/{method.containing_service.full_name}/{name}"
    call = world.channel.unary_unary(path, request_serializer=request.SerializeToString, response_deserializer=response.FromString)
    with acting_for(secret):
        return await call(request(**fields))


async def pages_of(world, name, secret=MANAGEMENT, after="", **fields):
    found = [await ask(world, name, secret, paged=True, after=after, **fields)]
    while found[-1].next:
        found.append(await ask(world, name, secret, paged=True, after=found[-1].next, **fields))
    return found


def entries(*responses):
    return [each for response in responses for field, value in response.ListFields() if field.is_repeated for each in value]


def offer(node, output=""):
    return Registration(
        Node(node, "10.0.0.3"), service=Service("big", "big"), checks=(Check(node, "c", "c", output=output, service_id="big"),)
    )


async def offer_many(world, numbers):
    for number in numbers:
        world.consensus.do(offer(f"m{number:04}"))
    await world.role.writes.write(Deregistration("none"))
