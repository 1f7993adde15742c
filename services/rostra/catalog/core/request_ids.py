"""Derives values from client request IDs, so that knowing an ID grants nothing. Pure.

The log stores the client's ID unchanged, so that a server of any version applies a repeated write only once. These rules keep another
client from exploiting an ID:

- A repeated write is authorized like a new one (``write_service``).
- It gets the remembered outcome only if it has the same *subject*, meaning the same operations on the same records (``results``).
- A token that is issued to a caller without one gets an ID that also depends on the caller's credentials (``derived_accessor_id``).
- The audit log shows only a one-way hash of the ID (``audit_id``).
"""

import uuid
from hashlib import blake2b
from typing import Final, assert_never

from msgspec import msgpack

from rostra.catalog.store.access_tables import access_key, kind_of
from rostra.common.model.access import AdmitNode, BeginAccess, ExpireTokens, NoteMember, RemoveAccess, SetAccess, SetSecrets
from rostra.common.model.autopilot import AutopilotChange
from rostra.common.model.catalog import CoordinateUpdate, Deregistration, Registration, RestorePart
from rostra.common.model.changes import Command, CommandGroup, RaiseIndexes
from rostra.common.model.key_history import HistoryChange
from rostra.common.model.keys import (
    CatalogVerb,
    CheckOperation,
    KeyOperation,
    KeyVerb,
    NodeOperation,
    Operation,
    ServiceOperation,
    Transaction,
)
from rostra.common.model.links import RemoveLink, SetLink
from rostra.common.model.queries import RemoveQuery, SetQuery
from rostra.common.model.sessions import CreateSession, DestroySession

SUBJECT_BYTES: Final = 12
_PLAIN_READS: Final = (KeyVerb.GET, KeyVerb.GET_OR_EMPTY, KeyVerb.GET_TREE, CatalogVerb.GET)
"""Reads that are not part of a subject: they need no permission, and a server may have rewritten them (``transaction_reads``)."""
_encode: Final = msgpack.Encoder().encode


def subject_of(command: Command) -> bytes:
    """Returns a digest of what the command does to which records. Snapshots store it, so later versions must compute the same value."""
    return blake2b(_encode(_subject(command)), digest_size=SUBJECT_BYTES).digest()


def derived_accessor_id(request_id: bytes, *credentials: str) -> uuid.UUID:
    """Returns the accessor ID for a token created by a bootstrap or login. Only the same request with the same credentials yields it
    again."""
    return uuid.UUID(bytes=blake2b(_encode((request_id, *credentials)), digest_size=16, person=b"rostra token").digest(), version=4)


def audit_id(request_id: bytes) -> str:
    """Returns the ID for the audit log. It is the same for all attempts of a request, but cannot be used to fetch the outcome."""
    return blake2b(request_id, digest_size=16, person=b"rostra audit").hexdigest() if request_id else ""


def _subject(command: Command) -> tuple[object, ...]:
    """Returns the fields that identify the command. Omits those that two servers may fill in differently: secrets, times and a session's
    node."""
    subject: tuple[object, ...]
    match command:
        case KeyOperation():
            subject = _operation(command)
        case Registration(node=node, service=service, checks=checks):
            subject = "register", node.name, service and (service.id, service.name), [(each.check_id, each.service_id) for each in checks]
        case Deregistration(node=node_name, service_id=service_id, check_id=check_id):
            subject = "deregister", node_name, service_id, check_id
        case CommandGroup(commands):
            subject = "group", *map(_subject, commands)
        case Transaction(operations):
            subject = "transaction", *(_operation(each) for each in operations if each.verb not in _PLAIN_READS)
        case CoordinateUpdate(node_name):
            subject = "coordinate", node_name
        case AutopilotChange():
            subject = ("autopilot",)
        case CreateSession(session):
            subject = "create session", session.id
        case DestroySession(session_id):
            subject = "destroy session", session_id
        case SetQuery(query, create):
            subject = "set query", create, query.id, query.name
        case RemoveQuery(query_id):
            subject = "remove query", query_id
        case SetAccess(record, create):
            subject = "set access", create, kind_of(record).value, access_key(record)
        case RemoveAccess(kind, record_id):
            subject = "remove access", kind.value, record_id
        case BeginAccess(token):
            subject = "begin access", token and token.accessor_id
        case ExpireTokens():
            subject = ("expire tokens",)
        case AdmitNode(token, invitation_id):
            subject = "admit node", token.accessor_id, invitation_id
        case NoteMember(accessor_id):
            subject = "note member", accessor_id
        case SetSecrets(cluster_secrets):
            subject = "set secrets", cluster_secrets.epoch
        case SetLink(link):
            subject = "set link", link.name, link.id
        case RemoveLink(name):
            subject = "remove link", name
        case HistoryChange(verb, key):
            subject = "history", verb, key
        case RaiseIndexes(lowest_index):
            subject = "raise indexes", lowest_index
        case RestorePart(restore_id=restore_id, number=number):
            subject = "restore", restore_id, number
        case _:
            assert_never(command)
    return subject


def _operation(operation: Operation) -> tuple[object, ...]:
    verb = operation.verb.value
    match operation:
        case KeyOperation(_, key):
            return "key", verb, key
        case NodeOperation(_, node):
            return "node", verb, node.name, node.id
        case ServiceOperation(_, node_name, service):
            return "service", verb, node_name, service.id, service.name
        case CheckOperation(_, check):
            return "check", verb, check.node, check.check_id, check.service_id
