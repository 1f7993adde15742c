"""The list of the kinds of checks agrees with the definition and with the contract."""

import pytest

from rostra.catalog.core.registrations import check_type
from rostra.common.model.catalog import CheckDefinition
from rostra.common.model.check_kinds import CHECK_KINDS, CheckKind
from rostra.common.model.proto import definition_from_proto, definition_to_proto

VALUES = {"ttl_s": 30.0, "args": ("true",)}


@pytest.mark.parametrize("kind", CHECK_KINDS, ids=lambda kind: kind.field)
def test_each_kind_has_its_type_and_survives_the_contract(kind: CheckKind) -> None:
    definition = CheckDefinition(interval_s=10.0, **{kind.field: VALUES.get(kind.field, "x")})
    assert check_type(definition) == kind.type
    assert definition_from_proto(definition_to_proto(definition)) == definition


def test_a_definition_of_several_kinds_has_the_type_of_the_first() -> None:
    """The log is applied by this order, so it must stay."""
    fields = ["ttl_s", "http", "grpc", "h2ping", "tcp", "udp", "docker_container_id", "args", "alias_service", "alias_node", "os_service"]
    assert [kind.field for kind in CHECK_KINDS][: len(fields)] == fields
