"""Names the defaults that are stricter than Consul's, for ``rostra validate`` and ``rostra move check``.

The notes here are *general*: they apply to every process with certain roles or features. A rule that derives a default from the given
settings adds its own note, which ``rostra validate`` prints even without ``-defaults``.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from rostra.config.merged import Merged
from rostra.config.raw_values import Diagnostics


class _Condition(NamedTuple):
    """When a general note applies."""

    roles: tuple[str, ...] = ()
    """The process runs one of these roles, if any are named."""
    without_role: str = ""
    enabled: str = ""
    """The path of a setting that must be on."""
    unless_given: str = ""
    """The path of the setting that replaces the default."""

    def holds(self, merged: Merged) -> bool:
        roles = set(merged.values["roles"])
        has_roles = (not self.roles or not roles.isdisjoint(self.roles)) and self.without_role not in roles
        return has_roles and (not self.enabled or bool(merged.values[self.enabled])) and self.unless_given not in merged.given


_CATALOG: Final = _Condition(("catalog",))
_CATALOG_WITH_ACLS: Final = _CATALOG._replace(enabled="acl.enabled")
_LOCAL: Final = _Condition(("local",))

GENERAL_NOTES: Final[Mapping[str, _Condition]] = {
    'New keys with a ".." segment are refused. To allow them, set disable_kv_key_validation = true.': (
        _CATALOG._replace(unless_given="disable_kv_key_validation")
    ),
    "Auth methods need HTTPS to fetch keys from other hosts. To allow HTTP, set acl.require_https_for_jwks = false.": (
        _CATALOG_WITH_ACLS._replace(unless_given="acl.require_https_for_jwks")
    ),
    "Agent tokens set through the API survive restarts, unless you set acl.enable_token_persistence = false.": (
        _Condition(enabled="acl.enabled", unless_given="acl.enable_token_persistence")
    ),
    "A restore keeps ACL bootstrap closed, and the token of acl.tokens.initial_management cannot be deleted.": _CATALOG_WITH_ACLS,
    "The credentials in external checks are hidden from tokens without node:write.": _CATALOG_WITH_ACLS,
    "A write to a missing key a//b fails if a/b exists.": _CATALOG,
    "Sessions that are created over gRPC have a lock delay of 15 s, as over HTTP.": _CATALOG,
    "If the cluster has granted a lock, a recovery raises the indexes beyond 32 bits.": _CATALOG,
    "Besides one backup for each interval, the newest backup.keep files are kept.": _CATALOG._replace(enabled="backup.to"),
    "A deregistration or maintenance mode that cannot be stored returns an error.": _LOCAL,
    "The Python client does not register a detected loopback address, unless the servers are on loopback too.": _LOCAL,
    "A process that another has replaced does not return with its old data.": _Condition(("consensus", "local"), without_role="gossip"),
}


def note_strict_defaults(merged: Merged, diagnostics: Diagnostics) -> None:
    """Adds a note for each such default that this process uses."""
    for note, condition in GENERAL_NOTES.items():
        if condition.holds(merged):
            diagnostics.note(note)
