"""Tells people why the catalog refuses an entry of this node, and what to do about it. Pure."""

from __future__ import annotations

from typing import Final

from rostra.common.access.caller import UNKNOWN_TOKEN
from rostra.common.model.catalog import Check, Node, Service
from rostra.common.model.refused_entry import RefusedEntry
from rostra.common.model.topics import node_check_key, node_service_key
from rostra.local.core import LocalState

_LACKS: Final = "lacks permission "
_FILE: Final = "a configuration file"
_API: Final = "the API"
_SETTINGS: Final = {"docker": "containers.token", "kubernetes": "kubernetes.token"}
"""The setting with the token of a source, by the name of the source."""


def described(state: LocalState, entry: Node | Service | Check, error: str) -> RefusedEntry:
    """``error`` is the catalog's answer to the first token. The result names no token: it is for all who may read the entry."""
    missing = error.partition(_LACKS)[2]
    reason = f"the token {_LACKS}{missing}" if missing else "the token does not exist" if UNKNOWN_TOKEN in error else error
    is_denied = bool(missing) or UNKNOWN_TOKEN in error
    if isinstance(entry, Node):
        return RefusedEntry(reason=reason, advice="Give the agent a token with node:write on its node." if is_denied else "")
    origin = state.origin(node_service_key(entry.id) if isinstance(entry, Service) else node_check_key(entry.check_id))
    source = origin.name if origin is not None else _FILE if state.is_defined(entry) else _API
    setting = _SETTINGS.get(origin.source if origin is not None else "", "token in its definition")
    advice = _advice(state, entry, setting) if is_denied else ""
    if isinstance(entry, Service):
        return RefusedEntry(entry.id, entry.name, "", source, reason, advice)
    return RefusedEntry(entry.service_id, entry.service_name, entry.check_id, source, reason, advice)


def _advice(state: LocalState, entry: Service | Check, setting: str) -> str:
    if not state.is_defined(entry):
        return "Register it again with a token that may write it."
    if state.token(entry):
        return f"It has a token of its own. Give that token the right, or change or remove {setting}."
    advice = f"Set {setting}, or acl.tokens.config_file_service_registration, to a token with that right."
    if isinstance(entry, Check) and not entry.service_id:
        return advice
    return f"{advice} Or, in a cluster of rostra init, run: rostra node grant {state.node.name} -policy POLICY"
