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
    if has_acls and "acl.enable_token_persistence" not in merged.given:
        diagnostics.note("Agent tokens set through the API survive restarts, unless you set acl.enable_token_persistence = false.")
    if has_catalog and has_acls:
        diagnostics.note("A restore keeps ACL bootstrap closed, and the token of acl.tokens.initial_management cannot be deleted.")
        diagnostics.note("The credentials in external checks are hidden from tokens without node:write.")
    if has_catalog:
        diagnostics.note("A write to a missing key a//b fails if a/b exists.")
        diagnostics.note("Sessions that are created over gRPC have a lock delay of 15 s, as over HTTP.")
        diagnostics.note("If the cluster has granted a lock, a recovery raises the indexes beyond 32 bits.")
    if has_catalog and values["backup.to"]:
        diagnostics.note("Besides one backup for each interval, the newest backup.keep files are kept.")
    if "local" in values["roles"]:
        diagnostics.note("A deregistration or maintenance mode that cannot be stored returns an error.")
        diagnostics.note("The Python client does not register a detected loopback address, unless the servers are on loopback too.")
    if "gossip" not in values["roles"] and not {"consensus", "local"}.isdisjoint(values["roles"]):
        diagnostics.note("A process that another has replaced does not return with its old data.")
