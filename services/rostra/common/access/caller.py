"""``Caller``: the identity that a request acts for, with the permissions of its token. Every ACL decision goes through it."""

import json
from collections.abc import Callable
from functools import cache
from typing import Final

from rostra.common.access.levels import UNNAMED, Level, Resource
from rostra.common.access.permissions import Permissions, Policy
from rostra.common.access.rules import Rule
from rostra.errors import PermissionDenied

MAX_NAME_IN_ERROR: Final = 1024
"""The maximum number of characters of a name that an error message shows."""


class Caller:
    """The token behind a request. Every access decision about the request is made by one of these methods.

    ``accessor_id`` identifies the token. ``may_write_all`` is true if it may write everything in the catalog, so that a write needs no
    further check. ``list_level`` is the access level that it needs on a key to see the key's name. That is ``LIST`` if the setting
    ``acl.enable_key_list_policy`` is on, which only the catalog knows.
    """

    __slots__ = ("accessor_id", "list_level", "may_write_all", "name", "permissions")

    def __init__(self, accessor_id: str, permissions: Permissions, list_level: Level = Level.READ) -> None:
        self.accessor_id = accessor_id
        self.name = ""
        """The name of the token, for the audit log. Only the catalog sets it."""
        self.list_level = list_level
        self.permissions = permissions
        self.may_write_all = permissions.writes_catalog

    def __repr__(self) -> str:
        return f"Caller({self.accessor_id!r})"

    def allows(self, resource: Resource, level: Level, name: str = "") -> bool:
        """Whether ``level`` is granted on this name."""
        return self.permissions.allows(resource, level, name)

    def allows_all(self, resource: Resource, level: Level, prefix: str) -> bool:
        """Whether ``level`` is granted on every name that starts with ``prefix``."""
        return self.permissions[resource].allows_all(prefix, level)

    def allows_any(self, resource: Resource, level: Level) -> bool:
        """Whether ``level`` is granted on at least one name."""
        return self.permissions[resource].highest().level >= level

    def hides(self, resource: Resource, name: str) -> bool:
        """Whether lists omit the entries with this name. This rejects no request, so report mode (see ``ReportingCaller``), which logs
        refusals instead of enforcing them, does not log it."""
        return not self.permissions.allows(resource, Level.READ, name)

    def hides_any(self, resource: Resource, prefix: str = "") -> bool:
        """Whether ``hides`` is true for any name that starts with ``prefix``, including names that do not exist."""
        return not self.permissions[resource].allows_all(prefix, Level.READ)

    def require(self, resource: Resource, level: Level, name: str = "") -> None:
        """Raises ``PermissionDenied`` if ``level`` is not granted on this name."""
        if not self.allows(resource, level, name):
            raise PermissionDenied(self.refusal(resource, level, name))

    def require_all(self, resource: Resource, level: Level, prefix: str) -> None:
        """Raises ``PermissionDenied`` if ``level`` is not granted on every name that starts with ``prefix``."""
        if not self.allows_all(resource, level, prefix):
            raise PermissionDenied(self.refusal(resource, level, prefix) + " and all names with that prefix")

    def visible_set(self, *resources: Resource) -> str:
        """Returns an identifier for what this caller may read and list of these resources. Callers with the same identifier may share a
        response."""
        name = self.permissions.visible_set(*resources)
        return name + self.permissions.listable_set() if self.list_level is Level.LIST and Resource.KEY in resources else name

    def sees_credentials(self, node: str) -> bool:
        """Whether the credentials in the checks of this node are shown. Otherwise they are masked."""
        return bool(self.permissions.managed_nodes()) and self.permissions[Resource.NODE].allows(node, Level.WRITE)

    def record_set(self) -> str:
        """Returns the visible set of nodes and services, extended by what ``sees_credentials`` permits."""
        return self.visible_set(Resource.NODE, Resource.SERVICE) + self.permissions.managed_nodes()

    def refusal(self, resource: Resource, level: Level, name: str | None = "") -> str:
        """Returns the text of a permission error. Clients match its first two words. ``name`` is None if the caller must not learn it."""
        shown = (name or "")[:MAX_NAME_IN_ERROR].encode(errors="replace").decode()  # a key need not be text
        on = "" if resource in UNNAMED or name is None else f" on {json.dumps(shown, ensure_ascii=False)}"
        return f"Permission denied: token with AccessorID '{self.accessor_id}' lacks permission '{resource}:{level.word}'{on}"


class ReportingCaller(Caller):
    """A caller in report mode, in which missing permissions are reported but not enforced. ``report`` is called with a line for each
    missing permission.

    Permissions on ACLs themselves are still enforced, because a token that anyone could create would stay valid after report mode.
    """

    __slots__ = ("_report",)

    def __init__(self, accessor_id: str, permissions: Permissions, report: Callable[[str], None], list_level: Level = Level.READ) -> None:
        super().__init__(accessor_id, permissions, list_level)
        self._report = report

    def allows(self, resource: Resource, level: Level, name: str = "") -> bool:
        if super().allows(resource, level, name):
            return True
        self._report(self.refusal(resource, level, name))
        return resource is not Resource.ACL

    def allows_all(self, resource: Resource, level: Level, prefix: str) -> bool:
        if not super().allows_all(resource, level, prefix):
            self._report(self.refusal(resource, level, prefix))
        return True

    def allows_any(self, resource: Resource, level: Level) -> bool:
        return resource is not Resource.ACL or super().allows_any(resource, level)

    def hides(self, resource: Resource, name: str) -> bool:
        return False

    def hides_any(self, resource: Resource, prefix: str = "") -> bool:
        return False

    def visible_set(self, *resources: Resource) -> str:
        return unrestricted().visible_set(*resources)

    def sees_credentials(self, node: str) -> bool:
        return True

    def record_set(self) -> str:
        return unrestricted().record_set()


class JointCaller(Caller):
    """A token whose secret has additional permissions in this process. It is allowed whatever ``token`` or ``additional`` allows."""

    __slots__ = ("_further", "_token")

    def __init__(self, token: Caller, additional: Caller) -> None:
        super().__init__(token.accessor_id, token.permissions)
        self.name = token.name
        self._token = token
        self._further = additional

    def allows(self, resource: Resource, level: Level, name: str = "") -> bool:
        return self._further.allows(resource, level, name) or self._token.allows(resource, level, name)

    def allows_all(self, resource: Resource, level: Level, prefix: str) -> bool:
        return self._further.allows_all(resource, level, prefix) or self._token.allows_all(resource, level, prefix)

    def allows_any(self, resource: Resource, level: Level) -> bool:
        return self._further.allows_any(resource, level) or self._token.allows_any(resource, level)

    def hides(self, resource: Resource, name: str) -> bool:
        return self._further.hides(resource, name) and self._token.hides(resource, name)

    def hides_any(self, resource: Resource, prefix: str = "") -> bool:
        return self._further.hides_any(resource, prefix) and self._token.hides_any(resource, prefix)

    def visible_set(self, *resources: Resource) -> str:
        return f"{self._token.visible_set(*resources)}+{self._further.visible_set(*resources)}"


@cache
def unrestricted() -> Caller:
    """Returns the caller for every request while access control is off."""
    everything = [Rule(resource, "", True, Level.WRITE, Level.WRITE if resource is Resource.SERVICE else None) for resource in Resource]
    return Caller("", Permissions([Policy("access control is off", everything)], datacenter="", default=Level.WRITE))
