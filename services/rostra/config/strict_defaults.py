"""Names the defaults that are stricter than Consul's, for ``rostra validate`` and ``rostra move check``. Rules that derive such a default
add their own notes."""

from rostra.config.merged import Merged
from rostra.config.raw_values import Diagnostics


def note_strict_defaults(merged: Merged, diagnostics: Diagnostics) -> None:
    """Adds a note for each such default that this process uses."""
    values = merged.values
    has_catalog, has_acls = "catalog" in values["roles"], values["acl.enabled"]
    if has_catalog and "disable_kv_key_validation" not in merged.given:
        diagnostics.note('New keys with a ".." segment are refused. To allow them, set disable_kv_key_validation = true.')
    if has_catalog and has_acls and "acl.require_https_for_jwks" not in merged.given:
        diagnostics.note("Auth methods need HTTPS to fetch keys from other hosts. To allow HTTP, set acl.require_https_for_jwks = false.")
