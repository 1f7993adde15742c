"""Determines whether ACLs may have filtered entries out of a response (docs/reference/reads.md#hidden-entries). No I/O.

The result depends only on the token's rules, not on the data. It is therefore known before the first entry is sent, and reveals nothing
about hidden names.
"""

from rostra.common.access.caller import Caller
from rostra.common.access.levels import Resource
from rostra.common.model.keys import (
    CatalogVerb,
    CheckOperation,
    KeyOperation,
    KeyVerb,
    NodeOperation,
    Operation,
    ServiceOperation,
    Transaction,
    rule_name,
    rule_prefix,
)


def may_hide(caller: Caller, resource: Resource, name: str = "") -> bool:
    """Whether a list of the entries with this name may be filtered. An empty name means the list of all entries."""
    return caller.hides(resource, name) if name else caller.hides_any(resource)


def may_hide_keys(caller: Caller, prefix: bytes) -> bool:
    """Whether a list of the keys with this prefix may be filtered."""
    return caller.hides_any(Resource.KEY, rule_prefix(prefix))


def may_hide_instances(caller: Caller, *, node: str = "", service: str = "") -> bool:
    """Whether a list of instances or checks may be filtered. Each needs read permission on both its node and its service. An empty name
    means all."""
    return may_hide(caller, Resource.NODE, node) or may_hide(caller, Resource.SERVICE, service)


def may_hide_results(caller: Caller, transaction: Transaction) -> bool:
    """Whether the results of a transaction may be filtered. Permission to write a record includes permission to read it, so only reads
    count."""
    return not caller.may_write_all and any(_may_hide_result(caller, operation) for operation in transaction.operations)


def _may_hide_result(caller: Caller, operation: Operation) -> bool:
    """Whether the result of one operation may be hidden. For a read by ID, the name that the rules refer to is unknown, so any name
    counts."""
    match operation:
        case KeyOperation(KeyVerb.GET | KeyVerb.GET_OR_EMPTY, key):
            return caller.hides(Resource.KEY, rule_name(key))
        case KeyOperation(KeyVerb.GET_TREE, prefix):
            return may_hide_keys(caller, prefix)
        case NodeOperation(CatalogVerb.GET, node):
            return may_hide(caller, Resource.NODE, "" if node.id else node.name)
        case ServiceOperation(CatalogVerb.GET):
            return may_hide(caller, Resource.SERVICE)
        case CheckOperation(CatalogVerb.GET, check):
            return may_hide_instances(caller, node=check.node)
        case _:
            return False
