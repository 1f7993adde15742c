"""One command of each kind, with the resources that it touches."""

from rostra.catalog.audit.lines import Change
from rostra.common.model.access import (
    AccessKind,
    AdmitNode,
    AuthMethod,
    BeginAccess,
    BindingRule,
    ExpireTokens,
    Membership,
    NodeIdentity,
    NoteMember,
    Policy,
    Role,
    SetAccess,
    SetSecrets,
    Token,
)
from rostra.common.model.access import RemoveAccess as Remove
from rostra.common.model.admission import ClusterSecrets
from rostra.common.model.autopilot import AutopilotChange, AutopilotConfiguration
from rostra.common.model.catalog import Check, CoordinateUpdate, Deregistration, Node, Registration, RestorePart, Service
from rostra.common.model.changes import Command, CommandGroup, RaiseIndexes
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.key_history import HistoryChange
from rostra.common.model.keys import CatalogVerb, CheckOperation, KeyOperation, KeyVerb, NodeOperation, ServiceOperation, Transaction
from rostra.common.model.links import ClusterLink, RemoveLink, SetLink
from rostra.common.model.queries import PreparedQuery, RemoveQuery, SetQuery
from rostra.common.model.sessions import CreateSession, DestroySession, Session
from rostra.v1.keys_pb2 import HISTORY_VERB_DISABLE, HISTORY_VERB_ENABLE, HISTORY_VERB_PURGE

ID, SECRET = "11111111-1111-1111-1111-111111111111", "22222222-2222-2222-2222-222222222222"
N1, WEB = Node("n1", "10.0.0.1"), Service("w1", "web")
ALIVE = Check("n1", "c1", "alive", output="SECRET")
SET = KeyOperation(KeyVerb.SET, b"app/x", b"SECRET")
TOUCHED: list[tuple[Command, list[Change]]] = [
    (Registration(N1), [Change("register", "node", "n1")]),
    (Registration(N1, skip_node_update=True, service=WEB), [Change("register", "service", "web", "w1", "n1")]),
    (Registration(N1, True, checks=(ALIVE,)), [Change("register", "check", "alive", "c1", "n1")]),
    (Deregistration("n1"), [Change("deregister", "node", "n1")]),
    (Deregistration("n1", "w1"), [Change("deregister", "service", id="w1", node="n1")]),
    (Deregistration("n1", "", "c1"), [Change("deregister", "check", id="c1", node="n1")]),
    (CommandGroup((Registration(N1), Deregistration("n2"))), [Change("register", "node", "n1"), Change("deregister", "node", "n2")]),
    (AutopilotChange(AutopilotConfiguration()), [Change("set", "autopilot configuration")]),
    (RestorePart(b"", 0, b"SECRET", True), [Change("restore", "backup")]),
    (RaiseIndexes(1), [Change("raise", "indexes")]),
    (CoordinateUpdate("n1", Coordinate()), [Change("set", "coordinate", node="n1")]),
    (SET, [Change("set", "key", "app/x")]),
    (SetQuery(PreparedQuery(ID, session=SECRET), create=True), [Change("create", "prepared query", id=ID[:8])]),
    (KeyOperation(KeyVerb.DELETE_TREE, b"caf\xc3"), [Change("delete-tree", "key", "caf\\xc3")]),
    (
        Transaction(
            (
                SET,
                KeyOperation(KeyVerb.GET, b"app/y"),
                NodeOperation(CatalogVerb.CAS, N1),
                ServiceOperation(CatalogVerb.DELETE, "n1", WEB),
                CheckOperation(CatalogVerb.GET, ALIVE),
                CheckOperation(CatalogVerb.SET, ALIVE),
            )
        ),
        [
            Change("set", "key", "app/x"),
            Change("cas", "node", "n1"),
            Change("delete", "service", "web", "w1", "n1"),
            Change("set", "check", "alive", "c1", "n1"),
        ],
    ),
    (Transaction((KeyOperation(KeyVerb.GET, b"app/y"),)), []),
    (CreateSession(Session(ID, "n1", "lock")), [Change("create", "session", "lock", ID, "n1")]),
    (DestroySession(ID), [Change("destroy", "session", id=ID)]),
    (SetQuery(PreparedQuery(ID, "q", token="SECRET"), create=True), [Change("create", "prepared query", "q", ID)]),
    (RemoveQuery(ID), [Change("delete", "prepared query", id=ID)]),
    (SetAccess(Policy(ID, "p", rules="SECRET"), create=True), [Change("create", "policy", "p", ID)]),
    (SetAccess(Role(ID, "r")), [Change("set", "role", "r", ID)]),
    (SetAccess(Token(ID, "SECRET"), create=True), [Change("create", "token", id=ID)]),
    (SetAccess(AuthMethod("k8s", "kubernetes", config="SECRET")), [Change("set", "auth method", "k8s")]),
    (SetAccess(BindingRule(ID, "k8s", "service", "x")), [Change("set", "binding rule", id=ID)]),
    (Remove(AccessKind.AUTH_METHOD, "k8s"), [Change("delete", "auth method", id="k8s")]),
    (BeginAccess(Token(ID, "SECRET")), [Change("bootstrap", "token", id=ID)]),
    (AdmitNode(Token("accessor", "secret", node_identities=(NodeIdentity("a", "dc1"),))), [Change("admit", "node", "a", "accessor")]),
    (NoteMember("accessor", 1, Membership()), [Change("renew", "node", id="accessor")]),
    (SetLink(ClusterLink("east", "id", "key", "link-west", "dc1", "server.dc1.consul", ("ca",))), [Change("set", "link", "east")]),
    (RemoveLink("east"), [Change("delete", "link", "east")]),
    (SetSecrets(ClusterSecrets("a", "k", (), "consul.")), [Change("set", "secrets of the cluster")]),
    (HistoryChange(HISTORY_VERB_ENABLE, b"a/", 5), [Change("enable", "key history", "a/")]),
    (HistoryChange(HISTORY_VERB_DISABLE, b"a/"), [Change("disable", "key history", "a/")]),
    (HistoryChange(HISTORY_VERB_PURGE, b"a/b"), [Change("purge", "key history", "a/b")]),
    (ExpireTokens(), [Change("expire", "token")]),
]
