"""The same writes with the same tokens for a real Consul and for ``check_command``.

Where a write needs more than in Consul, the reason is in ``rostra.catalog.authorization.command_permissions``:
tests/unit/catalog/authorization/test_command_permissions.py has these cases, and the one that needs less: a new result of an existing
check.
"""

import urllib.error
from typing import Any

import pytest

from rostra.catalog.authorization.command_permissions import check_command
from rostra.common.access import Caller, Permissions, Policy, read_rules
from rostra.common.model.catalog import Check, Deregistration, Node, Registration, Service
from rostra.common.model.changes import Command
from rostra.common.model.keys import CatalogVerb, NodeOperation, ServiceOperation, Transaction
from rostra.errors import PermissionDenied
from tests.unit.catalog.helpers import Book, op

from .authorizer import Consul, consul  # noqa: F401 (a fixture)

pytestmark = pytest.mark.interop("consul")

NODE = {"Node": "n1", "Address": "10.0.0.1"}
N1 = Node("n1", "10.0.0.1")
WEB = {"ID": "w1", "Service": "web"}
DB = {"ID": "d1", "Service": "db"}


def register(service: dict[str, str] | None = None, check: str = "", on: str = "", address: str = "10.0.0.1", skip: bool = False) -> Any:
    """A registration on node n1, as a request and as a command. ``on`` is the ID of the check's service."""
    body: dict[str, Any] = {**NODE, "Address": address, "SkipNodeUpdate": skip}
    if service is not None:
        body["Service"] = service
    if check:
        body["Check"] = {"CheckID": check, "Name": check, "ServiceID": on}
    checks = (Check("n1", check, check, service_id=on),) if check else ()
    made = None if service is None else Service(service["ID"], service["Service"])
    return "catalog/register", body, Registration(Node("n1", address), skip, made, checks)


def deregister(node: str, service_id: str = "", check_id: str = "") -> Any:
    return "catalog/deregister", {"Node": node, "ServiceID": service_id, "CheckID": check_id}, Deregistration(node, service_id, check_id)


WRITES = (
    register(address="10.0.0.2"),
    register(WEB, skip=True),
    register(WEB, address="10.0.0.3"),
    register(WEB, check="web-alive", on="w1", skip=True),
    register(check="alive", skip=True),
    register(check="web-new", on="w1", skip=True),
    register({"ID": "w1", "Service": "db"}, skip=True),
    register(WEB, skip=True),
    register(DB, skip=True),
    ("txn", [{"KV": {"Verb": "set", "Key": "a/b", "Value": ""}}], Transaction((op("set", b"a/b"),))),
    ("txn", [{"KV": {"Verb": "check-not-exists", "Key": "a/c"}}], Transaction((op("check-not-exists", b"a/c"),))),
    ("txn", [{"KV": {"Verb": "delete-tree", "Key": "a/"}}], Transaction((op("delete-tree", b"a/"),))),
    ("txn", [{"KV": {"Verb": "set", "Key": "größe", "Value": ""}}], Transaction((op("set", "größe".encode()),))),
    ("txn", [{"Node": {"Verb": "set", "Node": NODE}}], Transaction((NodeOperation(CatalogVerb.SET, N1),))),
    (
        "txn",
        [{"Service": {"Verb": "set", "Node": "n1", "Service": WEB}}],
        Transaction((ServiceOperation(CatalogVerb.SET, "n1", Service("w1", "web")),)),
    ),
    deregister("n1", check_id="alive"),
    deregister("n1", check_id="web-alive"),
    deregister("n1", service_id="d1"),
    deregister("unknown"),
)
RULES = (
    "",
    'node "n1" { policy = "write" }',
    'node_prefix "" { policy = "write" }',
    'service "web" { policy = "write" }',
    'service_prefix "" { policy = "write" }',
    'service "web" { policy = "write" } node "n1" { policy = "write" }',
    'node "n1" { policy = "deny" } service "db" { policy = "deny" } key "a/b" { policy = "read" }',
    'key_prefix "a/" { policy = "write" }',
    'key_prefix "a/" { policy = "write" } key "a/secret" { policy = "read" }',
    'key "größe" { policy = "write" }',
    'key_prefix "grö" { policy = "write" }',
)


def test_a_write_is_refused_if_and_only_if_consul_refuses_it(consul: Consul) -> None:  # noqa: F811
    book = Book()
    different: list[str] = []
    for number, rules in enumerate(RULES):
        for path, body, command in (register(), register(WEB, "web-alive", "w1"), register(DB), register(check="alive")):
            consul.ask("PUT", path, body)
            book.ok(command)
        consul.ask("PUT", *deregister("n1", check_id="web-new")[:2])
        book.ok(Deregistration("n1", check_id="web-new"))
        name = f"commands{number}"
        consul.ask("PUT", "acl/policy", {"Name": name, "Rules": rules})
        token = consul.ask("PUT", "acl/token", {"Policies": [{"Name": name}]})["SecretID"]
        caller = Caller(name, Permissions([Policy(name, read_rules(rules).rules)], datacenter="dc1", default=consul.default))
        for path, body, command in WRITES:
            theirs = is_allowed(consul, path, body, token)
            if may(caller, command, book) is not theirs:
                different.append(f"{rules or 'no rule'}: {path} {body}: Consul {'allows' if theirs else 'refuses'} it")
            if theirs:
                book.do(command)
    assert not different, "\n".join(different)


def is_allowed(consul: Consul, path: str, body: object, token: str) -> bool:  # noqa: F811
    """A write that fails for another reason was allowed."""
    try:
        consul.ask("PUT", path, body, token)
    except urllib.error.HTTPError as error:
        with error:
            return "Permission denied" not in error.read().decode()
    return True


def may(caller: Caller, command: Command, book: Book) -> bool:
    try:
        check_command(command, caller, book.state.store)
    except PermissionDenied:
        return False
    return True
