"""Client of ``AclService``, which manages tokens, policies, roles, logins and node admission. Takes and returns domain values.

In a secure cluster, a node is *admitted* when it presents an *invitation* (a join token) and gets its certificate. A *replica* ("edge" in
field names) is a DNS or gateway process that belongs to no node. A ``Link`` is a reference to a policy or role, whereas ``is_link`` marks
another cluster that may read this one.
"""

from collections.abc import Mapping, Sequence
from heapq import merge
from operator import attrgetter
from typing import Final

from msgspec.structs import asdict, replace

from rostra.common.access.authorization_checks import AuthorizationCheck, AuthorizationDecision
from rostra.common.access.proto import authorization_check_to_proto, decision_from_proto
from rostra.common.loop.time_slices import in_slices
from rostra.common.model.access import (
    AccessKind,
    AccessRecord,
    AdmittedNode,
    Expansion,
    Invitation,
    Link,
    OidcCallback,
    Policy,
    Replication,
    Role,
    Token,
)
from rostra.common.model.admission import NodeRemoval
from rostra.common.model.proto_access import (
    access_record_from_proto,
    access_record_to_proto,
    admitted_node_from_proto,
    expansion_from_proto,
    links_to_proto,
    policy_from_proto,
    role_from_proto,
    token_from_proto,
)
from rostra.common.model.token_replacement import USES_WAIT_S, InstanceTokens, TokenUse, TokenUses, UseKind
from rostra.common.role_clients.access_replication import AccessReplicationClient
from rostra.common.role_clients.calls import RetryPolicy, ServerClient
from rostra.common.role_clients.catalog import DEFAULT, ReadOptions, Result, blocking_s, options_to_proto, result_from
from rostra.v1 import acl_pb2
from rostra.v1.acl_pb2_grpc import AclServiceStub

_CREATION: Final = attrgetter("create_index")


class AccessClient(ServerClient):
    """Reads and writes ACL records. A change in the local datacenter has taken effect in this process when its method returns."""

    stub = AclServiceStub

    async def bootstrap(self, secret: str = "") -> Token:
        """Creates the first management token, with this secret or a random one. Raises ``PermissionDenied`` if ACLs are already
        bootstrapped."""
        if not secret:
            response = await self._call("BootstrapAcl", acl_pb2.BootstrapAclRequest(), RetryPolicy.NEVER)
            return token_from_proto(response.token)
        request = acl_pb2.BootstrapAclWithSecretRequest(secret_id=secret)
        return token_from_proto((await self._call("BootstrapAclWithSecret", request, RetryPolicy.NEVER)).token)

    async def resolve(self, secret: str) -> tuple[Token, Sequence[Policy], Sequence[Role]]:
        """Returns the token that has this secret (with the secret omitted), the policies of the token and of its roles, and the roles.
        Raises ``PermissionDenied``."""
        request = acl_pb2.ResolveAclTokenRequest(secret_id=secret)
        response = await self._call("ResolveAclToken", request)
        return token_from_proto(response.token), [*map(policy_from_proto, response.policies)], [*map(role_from_proto, response.roles)]

    async def own_token(self, secret: str, options: ReadOptions = DEFAULT) -> Result[Token]:
        """Returns the token that has this secret, with the secret omitted. Raises ``PermissionDenied``."""
        request = acl_pb2.ResolveAclTokenRequest(secret_id=secret, options=options_to_proto(options))
        response = await self._call("ResolveAclToken", request, wait_s=blocking_s(options))
        return result_from(token_from_proto(response.token), response.meta)

    async def expanded(self, accessor_id: str, options: ReadOptions = DEFAULT) -> Result[tuple[Token, Expansion]]:
        """Returns a token together with the records that determine its permissions. Raises ``NotFound``."""
        request = acl_pb2.GetAclRecordRequest(options=options_to_proto(options), kind=acl_pb2.ACL_KIND_TOKEN, id=accessor_id, expanded=True)
        response = await self._call("GetAclRecord", request, wait_s=blocking_s(options))
        return result_from((token_from_proto(response.record.token), expansion_from_proto(response.expansion)), response.meta)

    async def set(self, record: AccessRecord, *, create: bool, ttl_ns: int = 0) -> tuple[AccessRecord, Sequence[str]]:
        """Creates or replaces a record. ``ttl_ns`` is the time until a new token expires. Returns the stored record, and warnings about
        the rules of a policy."""
        request = acl_pb2.SetAclRecordRequest(record=access_record_to_proto(record), create=create, expiration_ttl_ns=ttl_ns)
        response = await self._call("SetAclRecord", request, RetryPolicy.NEVER)
        stored = access_record_from_proto(response.record)
        # Only a change of an existing policy, role or token affects the permissions that this process has cached. A token that it does not
        # know is looked up at its first use.
        if not create and isinstance(stored, Policy | Role | Token):
            await self._catch_up(stored.modify_index)
        return stored, response.warnings

    async def clone(self, accessor_id: str, description: str = "") -> Token:
        """Creates and returns a token with the same policies, roles and identities as another one."""
        request = acl_pb2.CloneAclTokenRequest(accessor_id=accessor_id, description=description)
        return token_from_proto((await self._call("CloneAclToken", request, RetryPolicy.NEVER)).token)

    async def invite(self, terms: Invitation, ttl_ns: int = 0, *, never_expires: bool = False) -> tuple[Token, str]:
        """Creates an invitation, with which new nodes join the cluster. Returns its token without the secret, and the text for
        ``-invite``."""
        request = acl_pb2.CreateInvitationRequest(
            for_servers=terms.for_servers,
            for_edges=terms.for_edges,
            max_uses=terms.max_uses,
            ttl_ns=ttl_ns,
            never_expires=never_expires,
            policies=links_to_proto(terms.policies),
        )
        response = await self._call("CreateInvitation", request, RetryPolicy.NEVER)
        return token_from_proto(response.token), response.text

    async def token_uses(self, accessor_id: str) -> TokenUses:
        """Returns what depends on a token. Raises ``NotFound`` unless the token exists or was deleted recently."""
        response = await self._call("ListTokenUses", acl_pb2.ListTokenUsesRequest(accessor_id=accessor_id), wait_s=USES_WAIT_S)
        uses = (TokenUse(UseKind(each.kind), each.node, each.service_id, each.session_id) for each in response.uses)
        return TokenUses(tuple(uses), response.omitted, response.is_replaced, tuple(response.related_tokens))

    async def report_token_uses(self, node: str, instances: Sequence[InstanceTokens]) -> None:
        """Reports the tokens of a node's instances to the leader, which has requested them."""
        messages = [acl_pb2.InstanceTokens(**asdict(each)) for each in instances]
        await self._call("ReportTokenUses", acl_pb2.ReportTokenUsesRequest(node=node, instances=messages), RetryPolicy.NEVER)

    async def admitted_nodes(self, *, only_edges: bool = False) -> Sequence[AdmittedNode]:
        """Returns the nodes that were admitted to a secure cluster, sorted by name. With ``only_edges``, returns only replicas."""
        pages = self._pages("ListAdmittedNodes", acl_pb2.ListAdmittedNodesRequest(only_edges=only_edges))
        return [admitted_node_from_proto(each) async for page in pages for each in page.nodes]

    async def set_node_policies(self, name: str, policies: Sequence[Link]) -> AdmittedNode:
        """Replaces the policies of an admitted node. Raises ``NotFound``, and ``BadRequest`` for a policy that a node may not get."""
        request = acl_pb2.SetNodePoliciesRequest(name=name, policies=links_to_proto(policies))
        return admitted_node_from_proto((await self._call("SetNodePolicies", request, RetryPolicy.NEVER)).node)

    async def remove_node(self, name: str, *, revoke_invitation: bool = False) -> NodeRemoval:
        """Removes an admitted node. Raises ``NotFound``, and ``Conflict`` if the other servers would have no quorum."""
        request = acl_pb2.RemoveAdmittedNodeRequest(name=name, revoke_invitation=revoke_invitation)
        done = await self._call("RemoveAdmittedNode", request, RetryPolicy.NEVER)
        return NodeRemoval(
            done.was_admitted, done.is_server, done.invitation_id, done.is_revoked, tuple(done.services), done.is_edge, done.is_link
        )

    async def delete(self, kind: AccessKind, record_id: str) -> int:
        """Removes a record. An unknown one is no error. Returns the log index."""
        request = acl_pb2.DeleteAclRecordRequest(kind=acl_pb2.AclKind.ValueType(kind.value), id=record_id)
        index: int = (await self._call("DeleteAclRecord", request, RetryPolicy.WITH_ID)).index
        return index if kind is AccessKind.BINDING_RULE else await self._catch_up(index)  # a binding rule affects only later logins

    async def login(self, auth_method: str, bearer_token: str, meta: Mapping[str, str] | None = None) -> Token:
        """Creates a token in exchange for the credentials of another system. Raises ``PermissionDenied`` if they are not valid."""
        request = acl_pb2.LoginAclRequest(auth_method=auth_method, bearer_token=bearer_token, meta=meta or {})
        return token_from_proto((await self._call("LoginAcl", request, RetryPolicy.NEVER)).token)

    async def oidc_methods(self) -> Sequence[tuple[str, str]]:
        """Returns the name and the display name of each auth method of the type ``oidc``."""
        return [(each.name, each.display_name) for each in (await self._call("ListOidcMethods", acl_pb2.ListOidcMethodsRequest())).methods]

    async def begin_oidc_login(self, auth_method: str, redirect_uri: str, client_nonce: str, meta: Mapping[str, str]) -> str:
        """Starts an OIDC login, and returns the provider's URL for the browser. The call is not retried, so that an error of the provider
        is reported immediately."""
        request = acl_pb2.BeginOidcLoginRequest(auth_method=auth_method, redirect_uri=redirect_uri, client_nonce=client_nonce, meta=meta)
        return str((await self._call("BeginOidcLogin", request, RetryPolicy.NEVER)).auth_url)

    async def finish_oidc_login(self, auth_method: str, callback: OidcCallback) -> Token:
        """Creates a token in exchange for the response of the provider. Raises ``PermissionDenied`` if that is not valid."""
        request = acl_pb2.FinishOidcLoginRequest(auth_method=auth_method, **asdict(callback))
        return token_from_proto((await self._call("FinishOidcLogin", request, RetryPolicy.NEVER)).token)

    async def logout(self) -> int:
        """Deletes the token that the current task acts for, and returns the log index. Raises ``PermissionDenied`` if the token was not
        created by a login."""
        response = await self._call("LogoutAcl", acl_pb2.LogoutAclRequest(), RetryPolicy.NEVER)
        return await self._catch_up(response.index)

    async def replication(self) -> Replication:
        """Returns the state of ACL replication from the primary datacenter to the server's datacenter."""
        return await AccessReplicationClient(self._servers).of(self._datacenter).status()

    async def explain(self, checks: Sequence[AuthorizationCheck], token: str = "") -> tuple[str, Sequence[AuthorizationDecision]]:
        """Evaluates authorization checks for a token. Returns the token's accessor ID, and one decision for each check.

        ``token`` is a secret or an accessor ID. If it is empty, the token that the current task acts for is used.
        """
        request = acl_pb2.ExplainAclRequest(token=token, questions=map(authorization_check_to_proto, checks))
        response = await self._call("ExplainAcl", request)
        return response.accessor_id, [decision_from_proto(decision) for decision in response.decisions]

    async def get(self, kind: AccessKind, record_id: str = "", options: ReadOptions = DEFAULT, *, name: str = "") -> Result[AccessRecord]:
        """Returns the record with that ID or name. Raises ``NotFound``."""
        request = acl_pb2.GetAclRecordRequest(
            options=options_to_proto(options),
            kind=acl_pb2.AclKind.ValueType(kind.value),
            id=record_id,
            name=name,
        )
        response = await self._call("GetAclRecord", request, wait_s=blocking_s(options))
        return result_from(access_record_from_proto(response.record), response.meta)

    async def list(
        self,
        kind: AccessKind,
        options: ReadOptions = DEFAULT,
        *,
        policy: str = "",
        role: str = "",
        auth_method: str = "",
        service: str = "",
        secrets: bool = False,
        invitations: bool = False,
    ) -> Result[Sequence[AccessRecord]]:
        """Returns the records of a kind, in order of creation. At most one filter argument may be set, in addition to the filter in
        ``options``. With ``secrets``, tokens include their secrets."""
        meta, after, pages = None, "", []
        while meta is None or after:
            request = acl_pb2.ListAclRecordsRequest(
                options=options_to_proto(options),
                kind=acl_pb2.AclKind.ValueType(kind.value),
                policy=policy,
                role=role,
                auth_method=auth_method,
                service=service,
                paged=True,
                with_secrets=secrets,
                invitations=invitations,
                after=after,
            )
            response = await self._call("ListAclRecords", request, wait_s=blocking_s(options))
            pages.append(sorted([access_record_from_proto(record) async for record in in_slices(response.records)], key=_CREATION))
            meta, after, options = meta or response.meta, response.next, replace(options, wait_index=0)
        return result_from([record async for record in in_slices(merge(*pages, key=_CREATION))], meta)

    async def _catch_up(self, index: int) -> int:
        """Waits briefly until this process's views include the write at ``index``, unless it was made in another datacenter. Returns
        ``index``."""
        if not self._datacenter:
            await self._servers.catch_up(index)
        return index
