"""AclService: the gRPC methods for ACL records, logins, and the invitations and admitted nodes of a secure cluster.

It checks permissions, converts between proto and domain types, and writes the audit log. Bootstrap, logins and ``ResolveAclToken`` need no
permission. All other methods need acl:read or acl:write. ``in_any_datacenter`` forwards a request that names another datacenter, and
``in_primary`` forwards a write that belongs to the primary one. A token's *links* are its references to policies and roles. An *edge* is a
DNS or gateway process without a node. ``_admissions`` (invitations) and ``_members`` (admitted nodes) are None unless the cluster is
secure.
"""

import asyncio
import logging
import time
import uuid
from collections.abc import Callable, Mapping, Sequence
from contextlib import nullcontext
from functools import partial
from typing import Any, Final

from grpc import aio
from msgspec.structs import asdict, replace

from rostra.catalog.acl import read_only
from rostra.catalog.acl.first_token import REPEAT_WINDOW_NS, bootstrapped_token, check_secret
from rostra.catalog.acl.leader import AccessLeader, may_be_configured
from rostra.catalog.acl.lists import Filters, list_page
from rostra.catalog.acl.primary import PrimaryWrites, in_primary
from rostra.catalog.acl.token_uses import TokenUseFinder
from rostra.catalog.acl.writes import AccessWriter, describe_login
from rostra.catalog.admission.admissions import Admissions
from rostra.catalog.admission.link_policies import refuse_widening
from rostra.catalog.admission.members import Members
from rostra.catalog.admission.node_policies import checked_links, widening_warnings
from rostra.catalog.audit.lines import Change
from rostra.catalog.authorization.access_control import AccessSettings
from rostra.catalog.authorization.access_reads import ResolvedToken, expand_token, find_record, resolve, with_link_names, without_secrets
from rostra.catalog.authorization.sync_caller import require_agent_of
from rostra.catalog.core.request_ids import derived_accessor_id
from rostra.catalog.core.results import CommandOutcome
from rostra.catalog.federation.datacenters import in_any_datacenter
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import timeout_s
from rostra.catalog.serving.servicer import Servicer
from rostra.catalog.store.access_tables import AccessTables, access_key, kind_of
from rostra.common.access.authorization_checks import validate_check_count
from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.access.proto import authorization_check_from_proto, decision_to_proto
from rostra.common.model.access import (
    ANONYMOUS_TOKEN,
    READ_ONLY_POLICY,
    AccessCommand,
    AccessKind,
    AccessRecord,
    AuthMethod,
    BeginAccess,
    Expansion,
    Invitation,
    OidcCallback,
    Policy,
    RemoveAccess,
    SetAccess,
    Token,
    digest,
)
from rostra.common.model.access_rules import check_access_record, check_lookup, is_identity, is_uuid, without_empty_logout
from rostra.common.model.authors import client_author
from rostra.common.model.consistency import Consistency
from rostra.common.model.proto import consistency_from_proto
from rostra.common.model.proto_access import (
    access_kind_from_proto,
    access_record_from_proto,
    access_record_to_proto,
    admitted_node_to_proto,
    expansion_to_proto,
    links_from_proto,
    policy_to_proto,
    role_to_proto,
    token_to_proto,
)
from rostra.common.model.token_replacement import USES_WAIT_S, InstanceTokens
from rostra.common.model.topics import ACCESS_TOPIC, Topic
from rostra.common.role_clients.calls import response_of
from rostra.common.rpc.caller import CLIENT, TOKEN, client_addresses
from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.rpc.pages import RAISED_BYTES, NamedPage
from rostra.errors import BadRequest, Conflict, NotFound, PermissionDenied
from rostra.v1 import acl_pb2, acl_pb2_grpc, common_pb2
lazy from rostra.catalog.acl.logins.service import Logins

log = logging.getLogger("rostra.catalog")

BOOTSTRAP_DESCRIPTION: Final = "Bootstrap Token (Global Management)"
NOT_FOUND: Final = "ACL not found"
"""Clients of Consul match this text."""
_TOPICS: Final[Sequence[Topic]] = (ACCESS_TOPIC,)


class AclServicer(Servicer, acl_pb2_grpc.AclServiceServicer):
    """Serves AclService. ``clock_ns`` returns nanoseconds since 1970."""

    def __init__(
        self,
        parts: CatalogParts,
        settings: AccessSettings,
        access_leader: AccessLeader,
        token_uses: TokenUseFinder,
        clock_ns: Callable[[], int] = time.time_ns,
        admissions: Admissions | None = None,
        members: Members | None = None,
    ) -> None:
        super().__init__(parts)
        self._admissions = admissions
        self._members = members
        self._token_uses = token_uses
        self.primary = PrimaryWrites(parts, settings.replica)
        self._settings = settings
        self._node_name = parts.identity.name
        self._access_leader = access_leader
        self._clock_ns = clock_ns
        self._logins = Logins(
            parts.driver, parts.identity.datacenter, lambda: clock_ns() / 1e9, requires_https=settings.require_https_for_jwks
        )

    async def resolve(self, secret: str) -> ResolvedToken:
        """Returns the token with this secret. Raises ``PermissionDenied`` if it is unknown or has expired.

        An unknown secret may be new, so this server catches up with the leader before refusing it.
        """
        found = resolve(self._tables, secret, self._clock_ns())
        if found is None:
            await self._reads.wait(Consistency.DEFAULT)
            found = resolve(self._tables, secret, self._clock_ns())
        if found is None:
            raise PermissionDenied(NOT_FOUND)
        return found

    @in_any_datacenter(acl_pb2_grpc.AclServiceStub)
    @in_primary(acl_pb2_grpc.AclServiceStub)
    async def BootstrapAcl(self, request: acl_pb2.BootstrapAclRequest, context: Any) -> acl_pb2.BootstrapAclResponse:
        return acl_pb2.BootstrapAclResponse(token=await self._bootstrap("BootstrapAcl", request, ""))

    @in_any_datacenter(acl_pb2_grpc.AclServiceStub)
    @in_primary(acl_pb2_grpc.AclServiceStub)
    async def BootstrapAclWithSecret(
        self, request: acl_pb2.BootstrapAclWithSecretRequest, context: Any
    ) -> acl_pb2.BootstrapAclWithSecretResponse:
        check_secret(request.secret_id)
        return acl_pb2.BootstrapAclWithSecretResponse(token=await self._bootstrap("BootstrapAclWithSecret", request, request.secret_id))

    @in_any_datacenter(acl_pb2_grpc.AclServiceStub)
    async def ResolveAclToken(self, request: acl_pb2.ResolveAclTokenRequest, context: Any) -> acl_pb2.ResolveAclTokenResponse:
        found, meta = await self.resolve(request.secret_id), None
        if request.HasField("options"):
            meta = await self._wait_for_change(request.options, request.header)
            found = await self.resolve(request.secret_id)
        return acl_pb2.ResolveAclTokenResponse(
            token=token_to_proto(replace(found.token, secret_id="")),
            policies=[policy_to_proto(policy) for policy in found.policies],
            roles=[role_to_proto(role) for role in found.roles],
            index=self._state.topics.of(ACCESS_TOPIC),
            meta=meta,
        )

    @in_any_datacenter(acl_pb2_grpc.AclServiceStub)
    @in_primary(acl_pb2_grpc.AclServiceStub)
    async def SetAclRecord(self, request: acl_pb2.SetAclRecordRequest, context: Any) -> acl_pb2.SetAclRecordResponse:
        await self._require(Level.WRITE, request.header)
        record = access_record_from_proto(request.record)
        if isinstance(record, AuthMethod) and not record.type and (old := self._tables.auth_methods.get(access_key(record))):
            record = replace(record, type=old.type)
        if isinstance(record, AuthMethod):
            record = without_empty_logout(record)
        warnings = await self._check(record)
        await self._require(Level.WRITE, request.header)  # again, because the check can take seconds
        # A write must not widen the permissions of another cluster that reads this one.
        if self._members is not None:
            await refuse_widening(self._tables, record, self._clock_ns())
        command = self._writer(_new_id(request.header)).command(record, create=request.create, ttl_ns=request.expiration_ttl_ns)
        written = await self._write(command, request.header)
        return acl_pb2.SetAclRecordResponse(record=access_record_to_proto(written), warnings=warnings)

    @in_any_datacenter(acl_pb2_grpc.AclServiceStub)
    @in_primary(acl_pb2_grpc.AclServiceStub)
    async def CloneAclToken(self, request: acl_pb2.CloneAclTokenRequest, context: Any) -> acl_pb2.CloneAclTokenResponse:
        await self._require(Level.WRITE, request.header)
        command = self._writer(_new_id(request.header)).clone(request.accessor_id, request.description)
        written = await self._write(command, request.header)
        assert isinstance(written, Token), "a clone is a token"
        return acl_pb2.CloneAclTokenResponse(token=token_to_proto(written))

    @in_any_datacenter(acl_pb2_grpc.AclServiceStub)
    async def ListTokenUses(self, request: acl_pb2.ListTokenUsesRequest, context: Any) -> Any:
        caller = await self._require(Level.READ, request.header)
        for resource in (Resource.NODE, Resource.SERVICE, Resource.SESSION):  # a filtered list would look like a complete one
            caller.require_all(resource, Level.READ, "")

        async def find() -> acl_pb2.ListTokenUsesResponse:
            found = await self._token_uses.find(request.accessor_id)
            uses = [acl_pb2.TokenUse(**asdict(use)) for use in found.uses]
            return acl_pb2.ListTokenUsesResponse(
                uses=uses, omitted=found.omitted, is_replaced=found.is_replaced, related_tokens=found.related_tokens
            )

        async def call_leader(channel: aio.Channel) -> Any:
            return await response_of(acl_pb2_grpc.AclServiceStub(channel).ListTokenUses(request, timeout=HOLD_S + USES_WAIT_S))

        return await self._leader.run_on_leader(find, call_leader, timeout_s(request.header))

    @in_any_datacenter(acl_pb2_grpc.AclServiceStub)
    async def ReportTokenUses(self, request: acl_pb2.ReportTokenUsesRequest, context: Any) -> Any:
        require_agent_of(await self._reads.caller(request.header), request.node, self._state.store)

        async def report() -> acl_pb2.ReportTokenUsesResponse:
            instances = [
                InstanceTokens(each.service_id, tuple(each.registered_with), tuple(each.renewed_with)) for each in request.instances
            ]
            self._token_uses.report(request.node, instances)
            return acl_pb2.ReportTokenUsesResponse()

        async def call_leader(channel: aio.Channel) -> Any:
            return await response_of(acl_pb2_grpc.AclServiceStub(channel).ReportTokenUses(request, timeout=HOLD_S))

        return await self._leader.run_on_leader(report, call_leader, timeout_s(request.header))

    @in_any_datacenter(acl_pb2_grpc.AclServiceStub)
    async def CreateInvitation(self, request: acl_pb2.CreateInvitationRequest, context: Any) -> acl_pb2.CreateInvitationResponse:
        await self._require(Level.WRITE, request.header)
        if self._admissions is None:
            raise Conflict("invitations require a secure cluster (rostra init)")
        if request.policies:
            await self._reads.wait(Consistency.DEFAULT, timeout_s(request.header))
        policies = await checked_links(self._tables, links_from_proto(request.policies))
        terms = Invitation(request.for_servers, request.max_uses, policies=policies, for_edges=request.for_edges)
        ttl_ns = None if request.never_expires else request.ttl_ns
        written = await self._write(self._admissions.new_invitation(terms, ttl_ns), request.header)
        assert isinstance(written, Token), "an invitation is a token"
        return acl_pb2.CreateInvitationResponse(
            token=token_to_proto(replace(written, secret_id="")), text=self._admissions.text_of(written)
        )

    @in_any_datacenter(acl_pb2_grpc.AclServiceStub)
    async def ListAdmittedNodes(self, request: acl_pb2.ListAdmittedNodesRequest, context: Any) -> acl_pb2.ListAdmittedNodesResponse:
        await self._require(Level.READ, request.header)
        response, page = acl_pb2.ListAdmittedNodesResponse(lists_policies=True), NamedPage(request, "admitted", max_bytes=RAISED_BYTES)
        members = await self._fresh_members(request.header)
        listed = members.listed(page.after[0], await members.heartbeats.failures(), only_edges=request.only_edges)
        await page.fill(response.nodes, listed, admitted_node_to_proto)
        response.next = page.next
        return response

    @in_any_datacenter(acl_pb2_grpc.AclServiceStub)
    async def SetNodePolicies(self, request: acl_pb2.SetNodePoliciesRequest, context: Any) -> acl_pb2.SetNodePoliciesResponse:
        caller = await self._require(Level.WRITE, request.header)
        members = await self._fresh_members(request.header)
        node = await members.set_policies(request.name, links_from_proto(request.policies), client_author(caller.accessor_id))
        return acl_pb2.SetNodePoliciesResponse(node=admitted_node_to_proto(node))

    @in_any_datacenter(acl_pb2_grpc.AclServiceStub)
    async def RemoveAdmittedNode(self, request: acl_pb2.RemoveAdmittedNodeRequest, context: Any) -> acl_pb2.RemoveAdmittedNodeResponse:
        caller = await self._require(Level.WRITE, request.header)
        members = await self._fresh_members(request.header)
        if not is_identity(request.name):
            raise BadRequest(
                "invalid node name: must contain only letters, digits, '.', '-' and '_', and start and end with a letter or digit",
                field="name",
            )

        async def call_leader(channel: aio.Channel) -> Any:
            return await response_of(acl_pb2_grpc.AclServiceStub(channel).RemoveAdmittedNode(request, timeout=HOLD_S))

        with self._audit.record(Change("remove", "node", request.name), request.header.request_id) as recording:
            response: acl_pb2.RemoveAdmittedNodeResponse
            if request.name.lower() == self._node_name.lower():
                response = await self._leader.run_on_leader(members.hand_over_before_removal, call_leader)
            else:
                done = await members.remove(request.name, revokes=request.revoke_invitation, author=client_author(caller.accessor_id))
                response = acl_pb2.RemoveAdmittedNodeResponse(**asdict(done))
            recording.outcome = CommandOutcome(self._state.applied_index)
        return response

    @in_any_datacenter(acl_pb2_grpc.AclServiceStub)
    @in_primary(acl_pb2_grpc.AclServiceStub)
    async def DeleteAclRecord(self, request: acl_pb2.DeleteAclRecordRequest, context: Any) -> acl_pb2.DeleteAclRecordResponse:
        kind, header = access_kind_from_proto(request.kind), request.header
        caller = await self._require(Level.WRITE, header)
        if kind is AccessKind.TOKEN:
            if not is_uuid(request.id):
                raise BadRequest("Accessor ID is missing or an invalid UUID", field="id")
            if caller.accessor_id == request.id.lower() != ANONYMOUS_TOKEN:
                raise BadRequest("Deletion of the request's authorization token is not permitted", field="id")
            if self._tables.tokens.find(digest(request.id)) is not None and self._tables.tokens.get(request.id.lower()) is None:
                raise BadRequest("This is the SecretID of a token, not its AccessorID", field="id")
            if self._members is not None:
                self._members.refuse_deletion(request.id)
            if (token := self._tables.tokens.get(request.id.lower())) is not None:
                self._refuse_if_configured(token)
                if may_be_configured(token) and not self._leader.is_here:
                    return await self._delete_at_leader(request)
        elif kind is AccessKind.POLICY and request.id == READ_ONLY_POLICY:
            raise BadRequest(f"Delete operation not permitted on the {read_only.NAME} policy", field="id")
        elif kind is not AccessKind.AUTH_METHOD:
            check_lookup(request.id, kind.name.lower().replace("_", " "))
        return acl_pb2.DeleteAclRecordResponse(index=await self._propose(RemoveAccess(kind, request.id), header))

    def _refuse_if_configured(self, token: Token) -> None:
        """Raises ``Conflict`` if this server would create the token again as the leader, with all permissions."""
        if self._settings.initial_management and self._tables.tokens.find(digest(self._settings.initial_management)) == token:
            raise Conflict(
                f"this token is acl.tokens.initial_management of the server {self._node_name}, which would create it again: "
                "first remove that setting from all servers, and restart them"
            )

    async def _delete_at_leader(self, request: acl_pb2.DeleteAclRecordRequest) -> acl_pb2.DeleteAclRecordResponse:
        """Lets the leader delete a token, because its configuration may differ from this server's."""

        async def delete_here() -> acl_pb2.DeleteAclRecordResponse:
            return acl_pb2.DeleteAclRecordResponse(index=await self._propose(RemoveAccess(AccessKind.TOKEN, request.id), request.header))

        async def call_leader(channel: aio.Channel) -> Any:
            reset_token = CLIENT.set(client_addresses()[0])  # for the leader's audit log
            try:
                return await response_of(acl_pb2_grpc.AclServiceStub(channel).DeleteAclRecord(request, timeout=HOLD_S))
            finally:
                CLIENT.reset(reset_token)

        return await self._leader.run_on_leader(delete_here, call_leader, timeout_s(request.header))

    @in_any_datacenter(acl_pb2_grpc.AclServiceStub)
    async def GetAclRecord(self, request: acl_pb2.GetAclRecordRequest, context: Any) -> acl_pb2.GetAclRecordResponse:
        kind = access_kind_from_proto(request.kind)
        meta, caller = await self._wait(request.options, request.header)
        record = find_record(self._tables, kind, request.id, request.name)
        if record is None or self._has_expired(record):
            raise NotFound(NOT_FOUND)
        response = acl_pb2.GetAclRecordResponse(record=access_record_to_proto(_visible(record, caller)), meta=meta)
        if request.expanded and isinstance(record, Token):
            found, settings = expand_token(self._tables, record), self._settings
            expansion = Expansion(found.policies, found.roles, settings.denies_by_default, settings.down_policy, self._node_name)
            response.expansion.CopyFrom(expansion_to_proto(expansion))
        return response

    @in_any_datacenter(acl_pb2_grpc.AclServiceStub)
    async def ListAclRecords(self, request: acl_pb2.ListAclRecordsRequest, context: Any) -> acl_pb2.ListAclRecordsResponse:
        kind = access_kind_from_proto(request.kind)
        matches = Filters(
            request.policy, request.role, request.auth_method, request.service, request.options.filter, request.invitations
        ).predicate(kind)
        meta, caller = await self._wait(request.options, request.header)
        redact = partial(_visible, caller=caller)

        def is_listed(record: AccessRecord) -> bool:
            return matches(record) and not self._has_expired(record)

        records, next_page = await list_page(
            self._tables, kind, is_listed, redact, after=request.after, paged=request.paged, secrets=request.with_secrets
        )
        return acl_pb2.ListAclRecordsResponse(records=records, meta=meta, next=next_page)

    @in_any_datacenter(acl_pb2_grpc.AclServiceStub)
    async def LoginAcl(self, request: acl_pb2.LoginAclRequest, context: Any) -> acl_pb2.LoginAclResponse:
        await self._reads.wait(Consistency.DEFAULT, timeout_s(request.header))
        method, links = await self._logins.verify(request.auth_method, request.bearer_token, _address_of(context))
        token = await self._log_in(method, links, request.meta, request.header, request.auth_method, request.bearer_token)
        return acl_pb2.LoginAclResponse(token=token)

    @in_any_datacenter(acl_pb2_grpc.AclServiceStub)
    async def ListOidcMethods(self, request: acl_pb2.ListOidcMethodsRequest, context: Any) -> acl_pb2.ListOidcMethodsResponse:
        await self._reads.wait(Consistency.DEFAULT, timeout_s(request.header))
        methods = sorted((each.name, each.display_name) for each in self._tables.auth_methods if each.type == "oidc")
        return acl_pb2.ListOidcMethodsResponse(methods=[acl_pb2.OidcMethod(name=name, display_name=text) for name, text in methods])

    @in_any_datacenter(acl_pb2_grpc.AclServiceStub)
    async def BeginOidcLogin(self, request: acl_pb2.BeginOidcLoginRequest, context: Any) -> acl_pb2.BeginOidcLoginResponse:
        await self._reads.wait(Consistency.DEFAULT, timeout_s(request.header))
        describe_login(request.meta)  # refuses a long text before the person logs in
        url = await self._logins.start_login(request.auth_method, request.redirect_uri, request.client_nonce, dict(request.meta))
        return acl_pb2.BeginOidcLoginResponse(auth_url=url)

    @in_any_datacenter(acl_pb2_grpc.AclServiceStub)
    async def FinishOidcLogin(self, request: acl_pb2.FinishOidcLoginRequest, context: Any) -> acl_pb2.FinishOidcLoginResponse:
        await self._reads.wait(Consistency.DEFAULT, timeout_s(request.header))
        iss = request.iss if request.HasField("iss") else None
        callback = OidcCallback(request.state, request.code, request.client_nonce, iss, request.error)
        method, links, meta = await self._logins.finish_login(request.auth_method, callback, _address_of(context))
        token = await self._log_in(method, links, meta, request.header, method.name, request.state, request.code, request.client_nonce)
        log_fields = {"method": method.name, "person": links.name, "account": links.account}
        log.info("login accepted", extra={**log_fields, "accessor": token.accessor_id})
        return acl_pb2.FinishOidcLoginResponse(token=token)

    @in_any_datacenter(acl_pb2_grpc.AclServiceStub)
    @in_primary(acl_pb2_grpc.AclServiceStub)
    async def LogoutAcl(self, request: acl_pb2.LogoutAclRequest, context: Any) -> acl_pb2.LogoutAclResponse:
        header, found = request.header, await self.resolve(TOKEN.get())
        if not found.token.auth_method:
            raise PermissionDenied(NOT_FOUND if found.token.accessor_id == ANONYMOUS_TOKEN else "Permission denied")
        command = RemoveAccess(AccessKind.TOKEN, found.token.accessor_id)
        return acl_pb2.LogoutAclResponse(index=await self._propose(command, header))

    @in_any_datacenter(acl_pb2_grpc.AclServiceStub)
    async def ExplainAcl(self, request: acl_pb2.ExplainAclRequest, context: Any) -> acl_pb2.ExplainAclResponse:
        validate_check_count(len(request.questions))
        checks = [authorization_check_from_proto(check) for check in request.questions]
        is_for_write = any(check.level is Level.WRITE for check in checks)  # the ports of gossip and consensus rely on this
        caller = await (self._reads.caller_despite_outage(request.header) if is_for_write else self._access.caller())
        other = self._tables.tokens.get(request.token.lower())
        # Naming another token by its accessor ID needs acl:read. Passing its secret needs no permission, because the caller could use it
        # directly.
        if other is not None and other.accessor_id != caller.accessor_id:
            caller.require(Resource.ACL, Level.READ)
        if request.token:
            caller = await self._access.caller(request.token if other is None else other.secret_id)
        decisions = [decision_to_proto(check.evaluate(caller.permissions)) for check in checks]
        return acl_pb2.ExplainAclResponse(decisions=decisions, accessor_id=caller.accessor_id)

    @property
    def _tables(self) -> AccessTables:
        return self._state.store.access

    async def _require(self, level: Level, header: common_pb2.RequestHeader, consistency: Consistency = Consistency.DEFAULT) -> Caller:
        """Returns the caller. Raises ``PermissionDenied`` unless it has acl:read or acl:write, according to ``level``."""
        with self._audit.record_denial(Change("write", "access control"), header.request_id) if level is Level.WRITE else nullcontext():
            caller = await self._reads.caller(header, consistency)
            caller.require(Resource.ACL, level)
        return caller

    async def _fresh_members(self, header: common_pb2.RequestHeader) -> Members:
        if self._members is None:
            raise Conflict("node admission requires a secure cluster (rostra init)")
        await self._reads.wait(Consistency.DEFAULT, timeout_s(header))
        return self._members

    async def _wait(self, options: common_pb2.ReadOptions, header: common_pb2.RequestHeader) -> tuple[common_pb2.ReadMeta, Caller]:
        """Waits until the state is fresh, and for a blocking query until access control has changed. The caller needs acl:read."""
        await self._require(Level.READ, header, consistency_from_proto(options.consistency))
        meta = await self._wait_for_change(options, header)
        return meta, await self._require(Level.READ, header, Consistency.STALE)

    async def _wait_for_change(self, options: common_pb2.ReadOptions, header: common_pb2.RequestHeader) -> common_pb2.ReadMeta:
        return await self._reads.wait_for_change(options, timeout_s(header), lambda: _TOPICS, lambda: self._state.topics.of(ACCESS_TOPIC))

    async def _check(self, record: AccessRecord) -> Sequence[str]:
        """Checks what the state machine cannot: the rules of a policy, and the settings of an auth method. Returns warnings."""
        match record:
            case Policy():
                read_only.check_policy(self._tables, record)
                warnings = await asyncio.to_thread(self._settings.check_rules, record.rules)  # the longest take half a second
                return warnings if self._members is None else [*warnings, *await widening_warnings(self._tables, record)]
            case AuthMethod():
                check_access_record(record)
                return await self._logins.check(record)
            case _:
                return ()

    async def _bootstrap(self, method: str, request: Any, secret: str) -> acl_pb2.AclToken:
        """Creates the first management token on the leader, which has the reset file. An empty ``secret`` means a random one."""
        header = request.header
        header.request_id = header.request_id or uuid.uuid4().bytes  # a second attempt must return the token of the first one
        requested = Token(
            str(derived_accessor_id(header.request_id, "bootstrap", secret)), secret or str(uuid.uuid4()), BOOTSTRAP_DESCRIPTION
        )

        async def respond(*, is_repeated: bool) -> acl_pb2.AclToken:
            with self._audit.record(BeginAccess(requested), header.request_id) as recording:
                if not is_repeated:
                    await self._reads.wait(Consistency.DEFAULT, timeout_s(header))
                    await self._access_leader.bootstrap(requested, header.request_id)
                created = bootstrapped_token(
                    self._state.store, requested, self._state.time_at(self._clock_ns()) - REPEAT_WINDOW_NS if is_repeated else 0
                )
                recording.outcome = CommandOutcome(created.create_index)
            return token_to_proto(with_link_names(self._tables, created))

        async def call_leader(channel: aio.Channel) -> acl_pb2.AclToken:
            call = getattr(acl_pb2_grpc.AclServiceStub(channel), method)
            token: acl_pb2.AclToken = (await response_of(call(request, timeout=HOLD_S))).token
            return token

        await self._reads.wait(Consistency.DEFAULT, timeout_s(header))
        if header.request_id in self._state.results:
            return await respond(is_repeated=True)
        return await self._leader.run_on_leader(partial(respond, is_repeated=False), call_leader, timeout_s(header))

    async def _log_in(
        self, method: AuthMethod, links: Token, meta: Mapping[str, str], header: common_pb2.RequestHeader, *credentials: str
    ) -> acl_pb2.AclToken:
        """Creates the token for verified credentials."""
        accessor_id = derived_accessor_id(header.request_id or uuid.uuid4().bytes, "login", *credentials)
        written = await self._write(self._writer(accessor_id).login(links, method, meta), header)
        assert isinstance(written, Token), "a login makes a token"
        return token_to_proto(written)

    def _has_expired(self, record: AccessRecord) -> bool:
        """Whether the record is an expired token. The leader may remove such a token only later, once a second source has confirmed the
        date (``expired_tokens``)."""
        return isinstance(record, Token) and record.is_expired(self._clock_ns())

    def _writer(self, new_id: uuid.UUID) -> AccessWriter:
        return AccessWriter(self._tables, self._clock_ns(), lambda: str(new_id), lambda: str(uuid.uuid4()))

    async def _propose(self, command: AccessCommand, header: common_pb2.RequestHeader) -> int:
        with self._audit.record(command, header.request_id) as recording:
            index = await self._commands.write(command, request_id=header.request_id, timeout_s=timeout_s(header))
            recording.outcome = CommandOutcome(index)
        return index

    async def _write(self, command: SetAccess, header: common_pb2.RequestHeader) -> AccessRecord:
        """Proposes the command. Returns the record as it is stored."""
        await self._propose(command, header)
        record = self._tables.find(kind_of(command.record), access_key(command.record))
        if record is None:
            raise Conflict("the record was deleted immediately after it was written")
        return with_link_names(self._tables, record)


def _visible(record: AccessRecord, caller: Caller) -> AccessRecord:
    """Returns the record as the caller may see it: without secrets, unless it has acl:write."""
    return record if caller.allows(Resource.ACL, Level.WRITE) else without_secrets(record)


def _new_id(header: common_pb2.RequestHeader) -> uuid.UUID:
    """Returns the ID for a new record, which is the same for a retried request.

    Use it only for callers with acl:write. The ID is predictable, which is harmless because they may read every record.
    """
    return uuid.uuid5(uuid.NAMESPACE_OID, header.request_id.hex()) if header.request_id else uuid.uuid4()


def _address_of(context: Any) -> str:
    """Returns the caller's IP address, for rate limiting. Empty for an in-process call, because the gateway limits its clients itself."""
    return "" if getattr(context, "is_in_process", False) else str(context.peer()).rpartition(":")[0]
