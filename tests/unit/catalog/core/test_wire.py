"""A catalog that applies its own write from memory comes to the same as the others, which read it from the log."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rostra.catalog.core.results import CommandOutcome
from rostra.common.model.catalog import Node, Registration, Service
from rostra.common.model.commands import EncodedCommand, command_from_proto, encode_command
from rostra.gateway.api.discovery.payloads import RegisterBody
from rostra.gateway.api.discovery.registrations import registration
from rostra.gateway.http.bodies import decode_body
from rostra.v1 import catalog_pb2, command_pb2

from .. import helpers
from ..conftest import World

TEXTS = st.sampled_from(["", "a", "B", "ü"])
WHOLES = st.sampled_from([0, 1, 65535, 2**31 - 1])
MAPS = st.dictionaries(TEXTS, TEXTS, max_size=2)
LONG = st.integers(0, 2**63 - 1)

NODES = st.builds(
    catalog_pb2.Node, id=TEXTS, name=TEXTS, address=TEXTS, tagged_addresses=MAPS, meta=MAPS, create_index=LONG, modify_index=LONG
)
WEIGHTS = st.none() | st.builds(catalog_pb2.Weights, passing=WHOLES, warning=WHOLES)
ADDRESSES = st.dictionaries(TEXTS, st.builds(catalog_pb2.ServiceAddress, address=TEXTS, port=WHOLES), max_size=2)
SERVICES = st.builds(
    catalog_pb2.Service,
    id=TEXTS,
    name=TEXTS,
    kind=TEXTS,
    tags=st.lists(TEXTS, max_size=2),
    address=TEXTS,
    tagged_addresses=ADDRESSES,
    meta=MAPS,
    port=WHOLES,
    socket_path=TEXTS,
    weights=WEIGHTS,
    enable_tag_override=st.booleans(),
    modify_index=LONG,
)
DEFINITIONS = st.builds(catalog_pb2.CheckDefinition, http=TEXTS, interval_ms=LONG, ttl_ms=LONG, args=st.lists(TEXTS, max_size=1))
CHECKS = st.builds(
    catalog_pb2.Check,
    node=TEXTS,
    check_id=TEXTS,
    name=TEXTS,
    status=st.sampled_from([0, 1, 2, 3, 99]),
    output=TEXTS,
    service_id=TEXTS,
    service_name=TEXTS,
    service_tags=st.lists(TEXTS, max_size=1),
    definition=st.none() | DEFINITIONS,
)
REGISTRATIONS = st.builds(
    catalog_pb2.Registration,
    node=NODES,
    skip_node_update=st.booleans(),
    service=st.none() | SERVICES,
    checks=st.lists(CHECKS, max_size=2),
)
DEREGISTRATIONS = st.builds(catalog_pb2.Deregistration, node=TEXTS, service_id=TEXTS, check_id=TEXTS)
COMMANDS = st.builds(command_pb2.Command, register=REGISTRATIONS) | st.builds(command_pb2.Command, deregister=DEREGISTRATIONS)


@given(COMMANDS)
def test_a_command_from_memory_is_the_one_that_others_read(message: command_pb2.Command) -> None:
    check(encode_command(command_from_proto(message), b"r"))


BODIES = st.fixed_dictionaries(
    {"Node": TEXTS, "Address": TEXTS},
    optional={
        "ID": TEXTS,
        "TaggedAddresses": MAPS,
        "NodeMeta": MAPS,
        "SkipNodeUpdate": st.booleans(),
        "Service": st.fixed_dictionaries(
            {"Service": TEXTS},
            optional={
                "ID": TEXTS,
                "Tags": st.lists(TEXTS, max_size=2),
                "Address": TEXTS,
                "Meta": MAPS,
                "Port": st.integers(0, 65535),
                "Weights": st.fixed_dictionaries({"Passing": st.integers(0, 9), "Warning": st.integers(0, 9)}),
                "TaggedAddresses": st.dictionaries(TEXTS, st.fixed_dictionaries({"Address": TEXTS, "Port": st.integers(0, 9)}), max_size=2),
            },
        ),
        "Check": st.fixed_dictionaries(
            {"Name": TEXTS},
            optional={
                "CheckID": TEXTS,
                "Status": st.sampled_from(["", "passing", "critical"]),
                "ServiceID": TEXTS,
                "Definition": st.fixed_dictionaries({"HTTP": TEXTS, "Interval": st.sampled_from(["", "1500us", "10s"])}),
            },
        ),
    },
)


@given(BODIES)
def test_so_is_what_the_gateway_makes_of_a_body(body: dict[str, object]) -> None:
    check(encode_command(registration(decode_body(json.dumps(body).encode(), RegisterBody)), b"r"))


@pytest.mark.parametrize("service", [Service("a", "a", tags=["b"]), Service("", "a")])
def test_a_value_that_is_spelled_otherwise_is_read_from_its_bytes(service: Service) -> None:
    """Catalogs that differ in a list for a tuple, or in a missing ID, would disagree later whether a registration changes anything."""
    check(encode_command(Registration(Node("n", "a"), service=service), b"r"))


def check(encoded: EncodedCommand) -> None:
    message = command_pb2.Command.FromString(encoded.data)
    assert message.request_id == encoded.request_id
    assert command_from_proto(message) == encoded.command


async def test_a_pending_write_is_found_by_its_bytes(in_process_world: World) -> None:
    writes, outcomes = in_process_world.role.writes, list[CommandOutcome]()
    encoded = encode_command(helpers.registration("a"), b"a")
    waiter = writes.start(encoded.command, outcomes.append, request_id=b"a")
    assert writes.command_of(encoded.data) == (b"a", encoded.command, encoded.author)
    assert waiter is not None
    writes.leave(waiter)
    assert writes.command_of(encoded.data) is None
    assert outcomes == []
