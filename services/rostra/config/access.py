"""Validates the ``acl`` block and derives its effective values.

Its settings also have old names. The new name wins if both are set, as in Consul 1.8.
"""

from ipaddress import ip_address
from pathlib import Path

from rostra.common.access.modes import CHOOSE_POLICY
from rostra.common.files.earlier_data import has_earlier_data
from rostra.config.keys import SETTINGS
from rostra.config.merged import Merged
from rostra.config.raw_values import Diagnostics
from rostra.config.roles import SERVER_ROLES
from rostra.config.rows.security import OLD_NAMES
from rostra.config.values import shown


def resolve_access(merged: Merged, diagnostics: Diagnostics) -> None:
    """Decides the effective values of the ``acl`` block."""
    _apply_old_names(merged, diagnostics)
    values = merged.values
    if values["acl_datacenter"] and "acl.enabled" not in merged.given:
        merged.derive("acl.enabled", True, merged.origins["acl_datacenter"])
    if values["acl_datacenter"] and not values["primary_datacenter"]:
        merged.derive("primary_datacenter", values["acl_datacenter"], merged.origins["acl_datacenter"])
    for path in ("acl.default_policy", "acl.down_policy"):
        if not values[path]:
            merged.derive(path, SETTINGS[path].default, "default")
    if values["acl.enabled"] and (address := values["metrics_addr"]) and not ip_address(address.rpartition(":")[0].strip("[]")).is_loopback:
        advice = "restrict access to your monitoring system, or use /v1/agent/metrics"
        diagnostics.warn(merged.origin("metrics_addr"), f"metrics_addr: {address} is accessible without a token: {advice}")
    if not values["acl.enabled"]:
        _warn_of_unused(merged, diagnostics)
    elif values["primary_datacenter"].lower() not in ("", values["datacenter"].lower()) and not values["acl.enable_token_replication"]:
        primary = shown(values["primary_datacenter"])
        diagnostics.warn(
            merged.origin("primary_datacenter"),
            f"tokens from datacenter {primary} are not valid here: to replicate them, set acl.enable_token_replication",
        )


def resolve_default_policy(merged: Merged, diagnostics: Diagnostics, *, is_dev: bool) -> bool:
    """Returns whether ACLs are on and no source has chosen the default policy. That is a problem for a server whose data may come from a
    cluster that allowed by default. Must run after ``resolve_access``."""
    values = merged.values
    if not values["acl.enabled"] or merged.origins["acl.default_policy"] != "default" or diagnostics.is_partial or diagnostics.bad_paths:
        return False
    if not SERVER_ROLES.isdisjoint(values["roles"]) and not is_dev and (reason := _sign_of_earlier_cluster(merged)):
        diagnostics.problem("acl.default_policy", f"it is not set, and {reason}: {CHOOSE_POLICY}")
    else:
        diagnostics.note(f"acl.default_policy is deny. The servers of an existing cluster start only after you {CHOOSE_POLICY}.")
    return True


def _sign_of_earlier_cluster(merged: Merged) -> str:
    values = merged.values
    if values["raft_first_index"] > 1 or values["etcd.first_index"] > 1:
        return "this server continues an earlier cluster"
    directory = values["data_dir"]
    return f"Consul or an earlier rostra has used {directory}" if directory and has_earlier_data(Path(directory)) else ""


def _apply_old_names(merged: Merged, diagnostics: Diagnostics) -> None:
    """Copies each value that is set only under an old name to the new name. Warns if both are set and differ."""
    set_paths = {path for path in merged.given if merged.values[path] != ""}
    for old, new in OLD_NAMES.items():
        if old not in set_paths:
            continue
        if new not in set_paths:
            merged.derive(new, merged.values[old], merged.origins[old])
            set_paths.add(new)
        elif merged.values[new] != merged.values[old]:
            diagnostics.warn(merged.origin(old), f"{old} is ignored: {merged.origins[new]} sets a different value for {new}")


def _warn_of_unused(merged: Merged, diagnostics: Diagnostics) -> None:
    """Warns about ACL settings that are set although access control is disabled."""
    idle = {path: key.default for path, key in SETTINGS.items() if key.field.startswith("acl.")} | {"acl.default_policy": "allow"}
    unused = [path for path, value in idle.items() if merged.origins[path] != "default" and merged.values[path] != value]
    if unused:
        diagnostics.ignore(merged.origins[unused[0]], f"{', '.join(unused)}: ignored, because acl.enabled is not true")
