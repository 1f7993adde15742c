"""Every conditional write needs exactly the current index: a higher one is as wrong as a lower one."""

import pytest
from msgspec.structs import replace

from rostra.common.model.access import AdmitNode, BeginAccess, Membership, NoteMember, SetSecrets, Token
from rostra.common.model.admission import ClusterSecrets
from rostra.common.model.autopilot import AutopilotChange, AutopilotConfiguration
from rostra.common.model.catalog import Check, Node, Service
from rostra.common.model.keys import CatalogVerb, CheckOperation, NodeOperation, ServiceOperation, Transaction
from rostra.common.model.links import ClusterLink, SetLink

from ..helpers import ID_1, ID_2, Book, op

LINK = ClusterLink("far", ID_1, "key", "member", "dc2", "server", ())
SECRETS = ClusterSecrets("a", "k", (b"g",), "consul.")
TOKEN = Token(ID_1, "aaaaaaaa-0000-4000-8000-00000000000a")
OTHER_TOKEN = Token(ID_2, "aaaaaaaa-0000-4000-8000-00000000000b")
INDEX = 2
"""The log index of the first command of each case."""
OPERATIONS = {
    "key": lambda verb, index: op(verb, b"k", index=index),
    "node": lambda verb, index: NodeOperation(CatalogVerb(verb), Node("b", "10.0.0.2", modify_index=index)),
    "service": lambda verb, index: ServiceOperation(CatalogVerb(verb), "a", Service("web", "web", modify_index=index)),
    "check": lambda verb, index: CheckOperation(CatalogVerb(verb), Check("a", "c", "c", modify_index=index)),
}


def in_transaction(kind, verb):
    return Transaction((OPERATIONS[kind]("set", 0),)), lambda index: Transaction((OPERATIONS[kind](verb, index),))


CASES = {
    **{f"{verb} of a {kind} in a transaction": in_transaction(kind, verb) for kind in OPERATIONS for verb in ("cas", "delete-cas")},
    "check-index": in_transaction("key", "check-index"),
    "cas": (op("set", b"k"), lambda index: op("cas", b"k", index=index)),
    "delete-cas": (op("set", b"k"), lambda index: op("delete-cas", b"k", index=index)),
    "autopilot": (AutopilotChange(AutopilotConfiguration()), lambda index: AutopilotChange(AutopilotConfiguration(), index)),
    "link": (SetLink(LINK), lambda index: SetLink(LINK, index)),
    "ACL reset": (BeginAccess(TOKEN), lambda index: BeginAccess(OTHER_TOKEN, reset_index=index)),
    "admission": (AdmitNode(TOKEN), lambda index: AdmitNode(TOKEN, replaced_index=index)),
    "member's report": (AdmitNode(TOKEN), lambda index: NoteMember(ID_1, index, Membership())),
    "secrets": (SetSecrets(replace(SECRETS, epoch=INDEX)), lambda epoch: SetSecrets(replace(SECRETS, epoch=epoch + 1))),
}


@pytest.mark.parametrize("case", CASES)
def test_only_the_current_index_is_accepted(case):
    create, conditional = CASES[case]
    book = Book()
    book.register("a")
    assert book.ok(create).outcome.index == INDEX
    for wrong in (INDEX + 1, INDEX - 1, 0, 2**62):
        book.refusal(conditional(wrong))
    book.ok(conditional(INDEX))
