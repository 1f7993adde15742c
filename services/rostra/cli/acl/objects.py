"""The client that the ``acl`` commands use to read and write tokens, policies, roles, auth methods and binding rules.

It calls ``/v1/acl`` (https://developer.hashicorp.com/consul/api-docs/acl).
"""

import json
from collections.abc import Callable, Iterable
lazy from typing import Any, Final

from rostra.cli.acl import formats
from rostra.cli.flags import Namespace
from rostra.cli.http_api import FORBIDDEN, NOT_FOUND, OK, Api, Query, Refused, path_of
from rostra.errors import UNKNOWN_TOKEN, BadRequest, NotFound

ID_LENGTH = 36
SHOWN_LENGTH = 8
ANONYMOUS = "00000000-0000-0000-0000-000000000002"
"""The accessor ID of the token that applies to requests without a token. The commands also accept the word ``anonymous``."""
COPIED_FIELDS: Final = ("Description", "Name", "Local", "ExpirationTime", "Policies", "Roles", "ServiceIdentities", "NodeIdentities",
               "TemplatedPolicies")  # fmt: skip
"""The fields that a new token copies from the one that it replaces."""

type Object = dict[str, Any]


class Kind:
    """A kind of ACL object. It is no ``NamedTuple``, whose imports would add a tenth to the time of each ACL command."""

    def __init__(
        self,
        name: str,
        path: str,
        list_path: str,
        text: Callable[..., str],
        list_text: Callable[..., str],
        *,
        key: str = "ID",
        has_unique_name: bool = False,
    ) -> None:
        self.name = name
        """Its name in messages."""
        self.path = path
        """The last segment of the URL path of one object."""
        self.list_path = list_path
        """The last segment of the URL path of the list."""
        self.text = text
        """Formats one object."""
        self.list_text = list_text
        """Formats a list of objects."""
        self.key = key
        """The field that identifies an object."""
        self.has_unique_name = has_unique_name


TOKENS = Kind("token", "token", "tokens", formats.token, formats.tokens, key="AccessorID")
POLICIES = Kind("policy", "policy", "policies", formats.policy, formats.policies, has_unique_name=True)
ROLES = Kind("role", "role", "roles", formats.role, formats.roles, has_unique_name=True)
AUTH_METHODS = Kind("auth method", "auth-method", "auth-methods", formats.auth_method, formats.auth_methods, key="Name")
BINDING_RULES = Kind("binding rule", "binding-rule", "binding-rules", formats.binding_rule, formats.binding_rules)


class AccessObjects:
    """A client for the ACL objects of one kind. Raises the errors of ``Api``, and ``NotFound`` for an object that does not exist."""

    def __init__(self, api: Api, kind: Kind) -> None:
        self._api = api
        self._kind = kind

    def all(self, query: Query | None = None, doing: str = "") -> list[Object]:
        doing = doing or f"Failed to retrieve the {self._kind.name} list"
        found: list[Object] = self._api.get(path_of("acl", self._kind.list_path), doing, list, query)
        return found

    def read(self, key: str, query: Query | None = None) -> Object:
        doing = f'reading {self._kind.name} "{self._redacted(key)}"'
        try:
            response = self._api.request("GET", self._path(key), doing, query=query, accepted=(OK, NOT_FOUND))
        except Refused as error:
            if self._kind is not TOKENS or error.reason != UNKNOWN_TOKEN or not self._is_caller_known(doing):
                raise
            raise NotFound(f'Token not found with ID "{self._redacted(key)}" ({UNKNOWN_TOKEN})') from None
        if response.status == NOT_FOUND:
            field = "name" if self._kind.key == "Name" else "ID"
            detail = f" ({UNKNOWN_TOKEN})" if UNKNOWN_TOKEN.encode() in response.body else ""  # scripts match this text
            raise NotFound(f'{self._kind.name.capitalize()} not found with {field} "{self._redacted(key)}"{detail}')
        found: Object = json.loads(response.body)
        return found

    def _is_caller_known(self, doing: str) -> bool:
        """Whether the request's own token exists. An unknown caller gets the same response as a read of a missing token."""
        return self._api.request("GET", path_of("acl", "token", "self"), doing, accepted=(OK, FORBIDDEN, NOT_FOUND)).status == OK

    def create(self, body: Object) -> Object:
        return self._write(path_of("acl", self._kind.path), f"Failed to create new {self._kind.name}", body)

    def update(self, key: str, body: Object) -> Object:
        """Replaces the whole object."""
        return self._write(self._path(key), f'updating {self._kind.name} "{self._redacted(key)}"', body)

    def clone(self, key: str, body: Object) -> Object:
        return self._write(self._path(key) + "/clone", f"cloning {self._kind.name}", body)

    def delete(self, key: str) -> None:
        self._api.change("DELETE", self._path(key), f'deleting {self._kind.name} "{self._redacted(key)}"')

    def full_id(self, text: str) -> str:
        """Returns the full ID for an ID prefix, which must match exactly one object."""
        if self._kind is TOKENS and text == "anonymous":
            return ANONYMOUS
        if len(text) == ID_LENGTH:
            return text
        items = (item for item in self._all_for_lookup() if item[self._kind.key].startswith(text))
        return self._single_id(items, f"ID with prefix: {self._redacted(text)}")

    def id_of(self, name: str) -> str:
        """Returns the ID of the object with this name. Names are unique regardless of case."""
        return self._single_id((item for item in self._all_for_lookup() if item["Name"].lower() == name.lower()), f"with name {name}")

    def _all_for_lookup(self) -> Iterable[Object]:
        return self.all(doing=self._lookup_action)

    def _single_id(self, items: Iterable[Object], wanted: str) -> str:
        ids = [str(item[self._kind.key]) for item in items]
        if len(ids) > 1:
            raise BadRequest(f"Error {self._lookup_action}: Partial {self._kind.name} ID is not unique")
        if not ids:
            raise NotFound(f"Error {self._lookup_action}: No such {self._kind.name} {wanted}")
        return ids[0]

    @property
    def _lookup_action(self) -> str:
        return f"determining {self._kind.name} ID"

    def _redacted(self, key: str) -> str:
        """Returns the key for an error message. A token's ID is truncated, because the user may have given the secret by mistake."""
        return key[:SHOWN_LENGTH] + "..." if self._kind is TOKENS and len(key) > SHOWN_LENGTH and key != ANONYMOUS else key

    def _path(self, key: str) -> str:
        return path_of("acl", self._kind.path, key)

    def _write(self, path: str, doing: str, body: Object) -> Object:
        written: Object = json.loads(self._api.request("PUT", path, doing, body=json.dumps(body).encode()).body)
        return written


def objects(options: Namespace, kind: Kind) -> AccessObjects:
    """Returns a client for this kind of object at the agent that the flags name."""
    return AccessObjects(Api(options), kind)
