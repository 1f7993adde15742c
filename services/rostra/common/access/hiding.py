"""Whether a response may lack entries for want of permissions (docs/reference/reads.md#hidden-entries). Pure.

Only the rules of the token decide. So the result is known before the first entry is sent, and tells nothing of hidden names.
"""

from __future__ import annotations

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
    """For a list of the entries with this name. Without a name, for the list of all."""
    return caller.hides(resource, name) if name else caller.hides_any(resource)


def may_hide_keys(caller: Caller, prefix: bytes) -> bool:
    """For a list of the keys with this prefix."""
    return caller.hides_any(Resource.KEY, rule_prefix(prefix))


def may_hide_instances(caller: Caller, *, node: str = "", service: str = "") -> bool:
    """For a list of instances or checks, which need a right on both their node and their service. An empty name stands for all."""
    return may_hide(caller, Resource.NODE, node) or may_hide(caller, Resource.SERVICE, service)


def may_hide_results(caller: Caller, transaction: Transaction) -> bool:
    """For the results of a transaction. The right to write a record includes the right to read it, so only reads count."""
    return not caller.may_write_all and any(_may_hide_result(caller, operation) for operation in transaction.operations)


def _may_hide_result(caller: Caller, operation: Operation) -> bool:
    """An ID does not tell the name that the rules are about."""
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
