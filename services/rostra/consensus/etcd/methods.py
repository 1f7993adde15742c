"""The methods of etcd's API that this package calls, and short forms of its requests (https://etcd.io/docs/v3.5/learning/api/)."""

from collections.abc import Sequence
from typing import Final

from google.protobuf.message import Message
from msgspec import Struct

from rostra.etcd import wire_pb2


class Method[Request: Message, Response: Message](Struct, frozen=True):
    """One gRPC method of etcd. ``changes`` is true if it modifies etcd, so that a lost response leaves the outcome unknown."""

    path: str
    request: type[Request]
    response: type[Response]
    changes: bool = False
    is_stream: bool = False


RANGE: Final = Method("/etcdserverpb.KV/Range", wire_pb2.RangeRequest, wire_pb2.RangeResponse)
PUT: Final = Method("/etcdserverpb.KV/Put", wire_pb2.PutRequest, wire_pb2.PutResponse, changes=True)
TXN: Final = Method("/etcdserverpb.KV/Txn", wire_pb2.TxnRequest, wire_pb2.TxnResponse, changes=True)
COMPACT: Final = Method("/etcdserverpb.KV/Compact", wire_pb2.CompactionRequest, wire_pb2.CompactionResponse, changes=True)
LEASE_GRANT: Final = Method("/etcdserverpb.Lease/LeaseGrant", wire_pb2.LeaseGrantRequest, wire_pb2.LeaseGrantResponse, changes=True)
LEASE_REVOKE: Final = Method("/etcdserverpb.Lease/LeaseRevoke", wire_pb2.LeaseRevokeRequest, wire_pb2.LeaseRevokeResponse, changes=True)
LEASE_KEEP_ALIVE: Final = Method(
    "/etcdserverpb.Lease/LeaseKeepAlive", wire_pb2.LeaseKeepAliveRequest, wire_pb2.LeaseKeepAliveResponse, is_stream=True
)
STATUS: Final = Method("/etcdserverpb.Maintenance/Status", wire_pb2.StatusRequest, wire_pb2.StatusResponse)
AUTHENTICATE: Final = Method("/etcdserverpb.Auth/Authenticate", wire_pb2.AuthenticateRequest, wire_pb2.AuthenticateResponse)
WATCH: Final = Method("/etcdserverpb.Watch/Watch", wire_pb2.WatchRequest, wire_pb2.WatchResponse, is_stream=True)


def exists(key: bytes) -> wire_pb2.Compare:
    """The condition that the key exists."""
    return wire_pb2.Compare(key=key, target=wire_pb2.COMPARE_TARGET_CREATE, result=wire_pb2.COMPARE_RESULT_GREATER, create_revision=0)


def is_missing(key: bytes) -> wire_pb2.Compare:
    """The condition that the key does not exist."""
    return wire_pb2.Compare(key=key, target=wire_pb2.COMPARE_TARGET_CREATE, create_revision=0)


def is_created_by(key: bytes, revision: int) -> wire_pb2.Compare:
    """The condition that the key was not created after this revision. It also holds if the key does not exist."""
    return wire_pb2.Compare(
        key=key, target=wire_pb2.COMPARE_TARGET_CREATE, result=wire_pb2.COMPARE_RESULT_LESS, create_revision=revision + 1
    )


def is_unchanged(key: bytes, mod_revision: int) -> wire_pb2.Compare:
    """The condition that the key was last changed at this revision."""
    return wire_pb2.Compare(key=key, target=wire_pb2.COMPARE_TARGET_MOD, mod_revision=mod_revision)


def value_starts_with(key: bytes, head: bytes) -> list[wire_pb2.Compare]:
    """The conditions that the key exists, and that its value is longer than ``head`` and starts with it. etcd compares values in lexical
    order."""
    stem = head.rstrip(b"\xff")
    beyond = stem[:-1] + bytes([stem[-1] + 1])
    return [
        wire_pb2.Compare(key=key, target=wire_pb2.COMPARE_TARGET_VALUE, result=wire_pb2.COMPARE_RESULT_GREATER, value=head),
        wire_pb2.Compare(key=key, target=wire_pb2.COMPARE_TARGET_VALUE, result=wire_pb2.COMPARE_RESULT_LESS, value=beyond),
    ]


def get(key: bytes, range_end: bytes = b"", *, limit: int = 0) -> wire_pb2.RequestOp:
    """Returns a read operation for a transaction."""
    return wire_pb2.RequestOp(request_range=wire_pb2.RangeRequest(key=key, range_end=range_end, limit=limit))


def put(key: bytes, value: bytes, *, lease: int = 0) -> wire_pb2.RequestOp:
    """Returns a write operation for a transaction."""
    return wire_pb2.RequestOp(request_put=wire_pb2.PutRequest(key=key, value=value, lease=lease))


def delete(key: bytes, range_end: bytes = b"") -> wire_pb2.RequestOp:
    """Returns a delete operation for a transaction."""
    return wire_pb2.RequestOp(request_delete_range=wire_pb2.DeleteRangeRequest(key=key, range_end=range_end))


def transaction(
    conditions: Sequence[wire_pb2.Compare], then: Sequence[wire_pb2.RequestOp], otherwise: Sequence[wire_pb2.RequestOp] = ()
) -> wire_pb2.TxnRequest:
    """Returns a transaction that executes ``then`` if all conditions hold, and ``otherwise`` if not."""
    return wire_pb2.TxnRequest(compare=conditions, success=then, failure=otherwise)
