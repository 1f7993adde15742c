"""Forwards a secondary datacenter's writes of policies, roles and global tokens to the primary datacenter.

The result then comes back through ACL replication (the module ``replica``). A replicated record is a *copy*, and has the primary's name in
``origin``. Records that were created in this datacenter earlier are still changed here.
"""

import asyncio
import contextlib
import functools
from collections.abc import Callable
from typing import Any, Final

from rostra.catalog.acl.copies import REPLICATED_KINDS
from rostra.catalog.authorization.access_control import ReplicaSettings
from rostra.catalog.federation.datacenters import CallKind, Stub, UnaryMethod
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import FreshReads
from rostra.catalog.store.access_tables import AccessTables, access_key, kind_of
from rostra.common.model.access import AccessKind, Policy, Role, Token, change_hash, digest
from rostra.common.model.consistency import Consistency
from rostra.common.model.proto_access import access_kind_from_proto, access_record_from_proto, token_from_proto
from rostra.common.model.topics import ACCESS_TOPIC
from rostra.common.rpc.caller import TOKEN
from rostra.errors import UNKNOWN_TOKEN, BadRequest, Conflict, PermissionDenied
from rostra.v1 import acl_pb2

REPLICATION_WAIT_S: Final = 1.0
"""How long a forwarded write waits for its copy to arrive, so that the next request to this datacenter usually sees it."""
GLOBAL_METHOD: Final = "Invalid Auth Method: TokenLocality 'global' can only be used in the primary datacenter"


class PrimaryWrites:
    """Decides which writes belong to the primary datacenter. Without ``settings``, none does."""

    def __init__(self, parts: CatalogParts, settings: ReplicaSettings | None) -> None:
        self._datacenters = parts.datacenters
        self._driver = parts.driver
        self._reads = FreshReads(parts)
        self._settings = settings

    async def forward(self, method: Callable[..., Any], request: Any, timeout_s: float | None) -> Any:
        """Forwards the write, and returns the primary datacenter's response. Returns None if the write belongs to this datacenter."""
        settings = self._settings
        if settings is None:
            return None
        if request.header.secondary:  # two datacenters that name each other as primary would otherwise forward forever
            raise Conflict(f"{self._datacenters.own} is not the primary datacenter: its configured primary is {settings.primary}")
        if not await self._belongs_to_primary(request, settings):
            return None
        forwarded = type(request)()
        forwarded.CopyFrom(request)
        forwarded.header.datacenter, forwarded.header.secondary = settings.primary, self._datacenters.own
        response = await self._datacenters.forward(method, forwarded, settings.primary, timeout_s, CallKind.WRITE)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(REPLICATION_WAIT_S):
                while not self._has_arrived(request, response):
                    await self._driver.publications.changed((ACCESS_TOPIC,))
        return response

    @property
    def _tables(self) -> AccessTables:
        return self._driver.state.store.access

    async def _belongs_to_primary(self, request: Any, settings: ReplicaSettings) -> bool:
        match request:
            case acl_pb2.SetAclRecordRequest(record=record, create=create):
                match record.WhichOneof("record"):
                    case "policy":
                        return create or await self._is_copy(AccessKind.POLICY, record.policy.id)
                    case "role":
                        return create or await self._is_copy(AccessKind.ROLE, record.role.id)
                    case "token" if settings.copies_tokens:
                        return not record.token.local if create else await self._is_copy(AccessKind.TOKEN, record.token.accessor_id)
                    case "auth_method" if record.auth_method.token_locality == "global":  # noqa: S105 (a locality, not a secret)
                        raise BadRequest(GLOBAL_METHOD, field="TokenLocality")
                    case _:
                        return False
            case acl_pb2.DeleteAclRecordRequest(id=record_id):
                kind = access_kind_from_proto(request.kind)
                return (
                    kind in REPLICATED_KINDS
                    and (settings.copies_tokens or kind is not AccessKind.TOKEN)
                    and await self._is_copy(kind, record_id)
                )
            case acl_pb2.CloneAclTokenRequest(accessor_id=accessor_id):
                return settings.copies_tokens and await self._is_copy(AccessKind.TOKEN, accessor_id)
            case acl_pb2.LogoutAclRequest():
                return bool((await self._own_token()).origin)
            case _:
                return settings.copies_tokens  # an ACL bootstrap

    async def _own_token(self) -> Token:
        """Returns the caller's token. Refuses an unknown one, so that a copy that arrives later is not mistaken for a local token."""
        secret_digest = digest(TOKEN.get())
        if self._tables.tokens.find(secret_digest) is None:
            await self._reads.wait(Consistency.DEFAULT)
        if (token := self._tables.tokens.find(secret_digest)) is None:
            raise PermissionDenied(UNKNOWN_TOKEN)
        return token

    async def _is_copy(self, kind: AccessKind, record_id: str) -> bool:
        """Whether the record belongs to the primary datacenter. An unknown record counts too, because it may be new there."""
        if self._tables.find(kind, record_id) is None:  # it may also be new in this datacenter
            await self._reads.wait(Consistency.DEFAULT)
        record = self._tables.by_kind[kind].get(record_id.lower())
        if record is None and kind is AccessKind.TOKEN:  # only a datacenter that has the token can recognise this as its secret
            record = self._tables.tokens.find(digest(record_id))
        return record is None or bool(record.origin)

    def _has_arrived(self, request: Any, response: Any) -> bool:
        """Whether this datacenter has the copy of what was written."""
        match response:
            case acl_pb2.SetAclRecordResponse():
                written = access_record_from_proto(response.record)
            case acl_pb2.DeleteAclRecordResponse():
                return request.id.lower() not in self._tables.by_kind[access_kind_from_proto(request.kind)]
            case acl_pb2.LogoutAclResponse():
                return self._tables.tokens.find(digest(TOKEN.get())) is None
            case _:
                written = token_from_proto(response.token)
        assert isinstance(written, Policy | Role | Token), "no other records are forwarded"
        copy = self._tables.by_kind[kind_of(written)].get(access_key(written))
        return copy is not None and change_hash(copy) == change_hash(written)


def in_primary(stub: Stub) -> Callable[[UnaryMethod], UnaryMethod]:
    """Returns a decorator that forwards a servicer method's writes to the primary datacenter, if they belong there.

    Apply it below ``in_any_datacenter``, in a servicer with the attribute ``primary``. ``stub`` is the service's generated stub class.
    """

    def decorate(method: UnaryMethod) -> UnaryMethod:
        name = method.__name__

        @functools.wraps(method)
        async def wrapper(servicer: Any, request: Any, context: Any) -> Any:
            primary: PrimaryWrites = servicer.primary
            forwarded_response = await primary.forward(lambda channel: getattr(stub(channel), name), request, context.time_remaining())
            return await method(servicer, request, context) if forwarded_response is None else forwarded_response

        return wrapper

    return decorate
