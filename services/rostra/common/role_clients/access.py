"""Client of ``AclService``. Takes and returns domain values."""

from __future__ import annotations

import uuid
from collections.abc import Mapping, Sequence
from heapq import merge
from operator import attrgetter
from typing import Any, Final

from grpc import aio
from msgspec.structs import replace

from rostra.common.access.proto import question_to_proto, verdict_from_proto
from rostra.common.access.questions import Question, Verdict
from rostra.common.model.access import AccessKind, AccessRecord, Policy, Replication, Role, Token
from rostra.common.model.proto_access import (
    access_record_from_proto,
    access_record_to_proto,
    policy_from_proto,
    role_from_proto,
    token_from_proto,
)
from rostra.common.role_clients.access_replication import AccessReplicationClient
from rostra.common.role_clients.calls import answer_of, request_header
from rostra.common.role_clients.catalog import DEFAULT, ReadOptions, Result, longest_s, options_to_proto, result_from
from rostra.common.rpc.time_slices import in_slices
from rostra.errors import Unsupported
from rostra.v1 import acl_pb2, common_pb2
from rostra.v1.acl_pb2_grpc import AclServiceStub

TIMEOUT_S: Final = 10.0
"""Longer than the hold time, so that the server's own error arrives."""
_CREATION: Final = attrgetter("create_index")


class AccessClient:
    """Calls one catalog, for its own datacenter or the named one. The calls act for the token of the
    present task (``rostra.common.rpc.caller``)."""

    def __init__(self, channel: aio.Channel, datacenter: str = "") -> None:
        self._stub: Any = AclServiceStub(channel)
        self._replication = AccessReplicationClient(channel)
        self._datacenter = datacenter

    async def bootstrap(self, secret: str = "") -> Token:
        """Makes the first management token, with this secret or a random one. Raises ``PermissionDenied`` if there was one already, and
        ``Unsupported`` if a server on the way cannot take a secret."""
        if not secret:
            answer = await answer_of(self._stub.BootstrapAcl(acl_pb2.BootstrapAclRequest(header=self._write()), timeout=TIMEOUT_S))
            return token_from_proto(answer.token)
        request = acl_pb2.BootstrapAclWithSecretRequest(header=self._write(), secret_id=secret)
        try:
            return token_from_proto((await answer_of(self._stub.BootstrapAclWithSecret(request, timeout=TIMEOUT_S))).token)
        except Unsupported as error:
            raise Unsupported(
                f"BootstrapSecret needs servers of version 0.3 or later with access control; nothing was changed: {error}"
            ) from None

    async def resolve(self, secret: str) -> tuple[Token, Sequence[Policy], Sequence[Role]]:
        """The token with that secret, without it, the policies of the token and its roles, and the roles. Raises ``PermissionDenied``."""
        request = acl_pb2.ResolveAclTokenRequest(header=self._header(), secret_id=secret)
        answer = await answer_of(self._stub.ResolveAclToken(request, timeout=TIMEOUT_S))
        return token_from_proto(answer.token), [*map(policy_from_proto, answer.policies)], [*map(role_from_proto, answer.roles)]

    async def set(self, record: AccessRecord, *, create: bool, ttl_ns: int = 0) -> tuple[AccessRecord, Sequence[str]]:
        """Creates or replaces a record. ``ttl_ns`` is the time until a new token expires. Returns the stored record, and warnings about
        the rules of a policy."""
        request = acl_pb2.SetAclRecordRequest(
            header=self._write(), record=access_record_to_proto(record), create=create, expiration_ttl_ns=ttl_ns
        )
        answer = await answer_of(self._stub.SetAclRecord(request, timeout=TIMEOUT_S))
        return access_record_from_proto(answer.record), answer.warnings

    async def clone(self, accessor_id: str, description: str = "") -> Token:
        """Makes a token with the links of another one. Returns it."""
        request = acl_pb2.CloneAclTokenRequest(header=self._write(), accessor_id=accessor_id, description=description)
        return token_from_proto((await answer_of(self._stub.CloneAclToken(request, timeout=TIMEOUT_S))).token)

    async def delete(self, kind: AccessKind, record_id: str) -> int:
        """Removes a record. An unknown one is no error. Returns the log index."""
        request = acl_pb2.DeleteAclRecordRequest(header=self._write(), kind=acl_pb2.AclKind.ValueType(kind.value), id=record_id)
        return int((await answer_of(self._stub.DeleteAclRecord(request, timeout=TIMEOUT_S))).index)

    async def login(self, auth_method: str, bearer_token: str, meta: Mapping[str, str] | None = None) -> Token:
        """Makes a token for the credentials of another system. Raises ``PermissionDenied`` if they are not valid."""
        request = acl_pb2.LoginAclRequest(header=self._write(), auth_method=auth_method, bearer_token=bearer_token, meta=meta or {})
        return token_from_proto((await answer_of(self._stub.LoginAcl(request, timeout=TIMEOUT_S))).token)

    async def logout(self) -> int:
        """Removes the token that the present task acts for. Returns the log index. Raises ``PermissionDenied`` if no login made
        it."""
        answer = await answer_of(self._stub.LogoutAcl(acl_pb2.LogoutAclRequest(header=self._write()), timeout=TIMEOUT_S))
        return int(answer.index)

    async def replication(self) -> Replication:
        """How the copies of the catalog's datacenter are."""
        return await self._replication.status()

    async def explain(self, questions: Sequence[Question], token: str = "") -> tuple[str, Sequence[Verdict]]:
        """What a token may do: its accessor ID, and a verdict for each question. ``token`` is a secret or accessor ID; empty: the token
        that the present task acts for."""
        request = acl_pb2.ExplainAclRequest(header=self._header(), token=token, questions=map(question_to_proto, questions))
        answer = await answer_of(self._stub.ExplainAcl(request, timeout=TIMEOUT_S))
        return answer.accessor_id, [verdict_from_proto(decision) for decision in answer.decisions]

    async def get(self, kind: AccessKind, record_id: str = "", options: ReadOptions = DEFAULT, *, name: str = "") -> Result[AccessRecord]:
        """The record with that ID or name. Raises ``NotFound``."""
        request = acl_pb2.GetAclRecordRequest(
            header=self._header(),
            options=options_to_proto(options),
            kind=acl_pb2.AclKind.ValueType(kind.value),
            id=record_id,
            name=name,
        )
        answer = await answer_of(self._stub.GetAclRecord(request, timeout=longest_s(options, TIMEOUT_S)))
        return result_from(access_record_from_proto(answer.record), answer.meta)

    async def list(
        self,
        kind: AccessKind,
        options: ReadOptions = DEFAULT,
        *,
        policy: str = "",
        role: str = "",
        auth_method: str = "",
        service: str = "",
    ) -> Result[Sequence[AccessRecord]]:
        """The records of a kind, in order of creation. At most one filter may be set, and that of ``options``."""
        meta, after, pages = None, "", []
        while meta is None or after:
            request = acl_pb2.ListAclRecordsRequest(
                header=self._header(),
                options=options_to_proto(options),
                kind=acl_pb2.AclKind.ValueType(kind.value),
                policy=policy,
                role=role,
                auth_method=auth_method,
                service=service,
                paged=True,
                after=after,
            )
            answer = await answer_of(self._stub.ListAclRecords(request, timeout=longest_s(options, TIMEOUT_S)))
            pages.append(sorted([access_record_from_proto(record) async for record in in_slices(answer.records)], key=_CREATION))
            meta, after, options = meta or answer.meta, answer.next, replace(options, wait_index=0)
        return result_from([record async for record in in_slices(merge(*pages, key=_CREATION))], meta)

    def _header(self) -> common_pb2.RequestHeader:
        return request_header(self._datacenter, TIMEOUT_S)

    def _write(self) -> common_pb2.RequestHeader:
        """The header of a write, with an ID so that a repeated one is applied once."""
        header = self._header()
        header.request_id = uuid.uuid4().bytes
        return header
