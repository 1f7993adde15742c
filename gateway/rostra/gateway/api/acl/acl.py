"""``/v1/acl``: policies, roles, tokens, auth methods and binding rules. https://developer.hashicorp.com/consul/api-docs/acl

These endpoints are in the table only if access control is on. As in Consul, a refused record is answered 500, because provisioning tools
compare code and text.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import nullcontext
from typing import Any, Final, TypeAlias, TypeVar

from msgspec.structs import replace

from rostra.common.model.access import AccessKind, AccessRecord
from rostra.common.model.consistency import Contact
from rostra.common.role_clients.catalog import ReadOptions, Result
from rostra.common.rpc.caller import TOKEN
from rostra.common.rpc.time_slices import begin_request, in_slices
from rostra.errors import NotFound, PermissionDenied
from rostra.gateway.api.acl.records import acl_record, replication_record, token_record
from rostra.gateway.api.acl.requests import (
    auth_method_from_body,
    binding_rule_from_body,
    bootstrap_secret,
    clone_description,
    policy_from_body,
    role_from_body,
    token_from_body,
)
from rostra.gateway.api.base.refusals import refused_as_in_consul
from rostra.gateway.api.base.remote_datacenters import no_path, other_datacenter
from rostra.gateway.api.base.upstreams import AclApi
from rostra.gateway.http.answer import Answer, HttpError
from rostra.gateway.http.encoding import encode_json, join_list
from rostra.gateway.http.render import render_encoded, render_json
from rostra.gateway.http.request import Request, check_namespace, check_partition, read_options
from rostra.gateway.reads.reads import QuerySlots, contact_headers
from rostra.gateway.settings import GatewaySettings

T = TypeVar("T")
Handler: TypeAlias = Callable[[Request], Awaitable[Answer]]

MAX_WARNINGS: Final = 10
"""Most warnings in an answer."""
ACL_NOT_FOUND: Final = "ACL not found"
NAMES: Final = {
    AccessKind.POLICY: "policy ID",
    AccessKind.ROLE: "role ID",
    AccessKind.TOKEN: "token ID",
    AccessKind.AUTH_METHOD: "auth method name",
    AccessKind.BINDING_RULE: "binding rule ID",
}


class AclEndpoints:
    """Each public method is an endpoint, or makes those of one kind of record. The catalog decides what the token of a request may do."""

    def __init__(self, acl: AclApi, query_slots: QuerySlots, settings: GatewaySettings) -> None:
        self._acl = acl
        self._query_slots = query_slots
        self._settings = settings

    async def bootstrap(self, request: Request) -> Answer:
        """The answer also has the secret as ``ID``, for old clients."""
        token = await refused_as_in_consul(self._asked(request).bootstrap(bootstrap_secret(request.body)))
        return render_json(request, token_record(token, is_bootstrap=True), self._settings)

    async def replication(self, request: Request) -> Answer:
        if self._datacenter(request):
            raise no_path()
        return render_json(request, replication_record(await self._acl.replication()), self._settings)

    async def set_token(self, request: Request) -> Answer:
        """Creates, changes or clones a token."""
        accessor_id, is_clone = request.tail.removesuffix("/clone"), request.tail.endswith("/clone")
        if is_clone:
            clone = self._asked(request).clone(accessor_id, clone_description(request.body))
            return render_json(request, acl_record(await refused_as_in_consul(clone)), self._settings)
        token, ttl_ns = token_from_body(request.body, accessor_id)
        return await self._set(request, token, create=not accessor_id, ttl_ns=ttl_ns)

    async def set_policy(self, request: Request) -> Answer:
        return await self._set(request, policy_from_body(request.body, request.tail), create=not request.tail)

    async def set_role(self, request: Request) -> Answer:
        return await self._set(request, role_from_body(request.body, request.tail), create=not request.tail)

    async def set_auth_method(self, request: Request) -> Answer:
        return await self._set(request, auth_method_from_body(request.body, request.tail), create=not request.tail)

    async def set_binding_rule(self, request: Request) -> Answer:
        return await self._set(request, binding_rule_from_body(request.body, request.tail), create=not request.tail)

    async def own_token(self, request: Request) -> Answer:
        """The token that the request carries, with its secret. It needs no right. Unlike in Consul, it does not block."""
        acl, secret = self._asked(request), TOKEN.get()
        if not secret:
            raise PermissionDenied(ACL_NOT_FOUND)
        token, _, _ = await acl.resolve(secret)
        return render_json(request, token_record(replace(token, secret_id=secret)), self._settings)

    def get(self, kind: AccessKind, *, by_name: bool = False) -> Handler:
        """The endpoint that shows a record, by ID or by name."""

        async def answer(request: Request) -> Answer:
            if kind is AccessKind.TOKEN and request.tail == "self":
                return await self.own_token(request)
            if not request.tail:
                raise HttpError(400, f"Bad request: Missing {f'{kind.name.lower()} Name' if by_name else NAMES[kind]}")
            return await self._show(request, kind, *(("", request.tail) if by_name else (request.tail, "")))

        return answer

    def list(self, kind: AccessKind) -> Handler:
        """The endpoint that lists the records of a kind."""

        async def answer(request: Request) -> Answer:
            options = self._options(request)
            found = self._asked(request).list(
                kind,
                options,
                policy=request.parameters.get("policy"),
                role=request.parameters.get("role"),
                auth_method=request.parameters.get("authmethod"),
                service=request.parameters.get("servicename"),
            )
            result = await self._wait(found, options)
            records = in_slices(result.value, await begin_request())
            body = join_list([encode_json(acl_record(record, listed=True)) async for record in records])
            return self._with_contact(render_encoded(request, body, self._settings), result)

        return answer

    def delete(self, kind: AccessKind) -> Handler:
        """The endpoint that removes a record. It answers ``true`` also for an unknown one."""

        async def answer(request: Request) -> Answer:
            acl = self._asked(request)
            if not request.tail:
                raise HttpError(400, f"Bad request: Missing {NAMES[kind]}")
            await refused_as_in_consul(acl.delete(kind, request.tail))
            return render_json(request, True, self._settings)

        return answer

    async def _set(self, request: Request, record: AccessRecord, *, create: bool, ttl_ns: int = 0) -> Answer:
        """Creates or replaces a record. What has no effect in the rules of a policy is named in headers."""
        setting = self._asked(request).set(record, create=create, ttl_ns=ttl_ns)
        try:
            stored, warnings = await refused_as_in_consul(setting)
        except NotFound as error:
            raise HttpError(500, str(error)) from None
        answer = render_json(request, acl_record(stored), self._settings)
        shown = ((b"X-Rostra-Warning", _header_text(warning)) for warning in warnings[:MAX_WARNINGS])
        return Answer(answer.status, (*answer.headers, *shown), answer.body)

    async def _show(self, request: Request, kind: AccessKind, record_id: str, name: str = "") -> Answer:
        options = self._options(request)
        try:
            result = await self._wait(self._asked(request).get(kind, record_id, options, name=name), options)
        except NotFound:
            if kind in (AccessKind.POLICY, AccessKind.TOKEN):
                raise PermissionDenied(ACL_NOT_FOUND) from None
            return Answer(404)
        return self._with_contact(render_json(request, acl_record(result.value), self._settings), result)

    async def _wait(self, answer: Awaitable[Result[T]], options: ReadOptions) -> Result[T]:
        """The answer of a read. A blocking query takes one of the slots that all of them share."""
        with self._query_slots if options.wait_index else nullcontext():
            return await refused_as_in_consul(answer)

    def _with_contact(self, answer: Answer, result: Result[Any]) -> Answer:
        """The answer with the headers of a read."""
        contact = Contact(known_leader=result.known_leader, last_contact_ms=result.last_contact_ms)
        return Answer(answer.status, (*answer.headers, *contact_headers(result.index, contact)), answer.body)

    def _options(self, request: Request) -> ReadOptions:
        settings = self._settings
        options = read_options(request.parameters, default_wait_s=settings.default_query_time_s, max_wait_s=settings.max_query_time_s)
        return ReadOptions(options.consistency, options.index, options.wait_s, request.parameters.get("filter"))

    def _asked(self, request: Request) -> AclApi:
        """The records of the datacenter that the request names."""
        return self._acl.of(self._datacenter(request))

    def _datacenter(self, request: Request) -> str:
        """The other datacenter that the request names, or an empty string. Refuses namespaces and partitions."""
        check_partition(request)
        check_namespace(request)
        return other_datacenter(request.parameters.get("dc"), self._settings.datacenter)


def _header_text(text: str) -> bytes:
    """The text on one line of ASCII."""
    return "".join(letter if " " <= letter <= "~" else "?" for letter in text).encode()
