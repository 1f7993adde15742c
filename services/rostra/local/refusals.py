"""Tracks the services and checks of this node that the catalog has refused, for example for lack of permissions. Does no I/O.

A refused entry is sent again when it changes, and otherwise with exponential back-off. If the catalog refuses the failure of a check, the
check's instances are removed from the catalog. ``describe_refusal`` explains a refusal to operators. A *key* names the node, one service or
one check.
"""

import heapq
from collections.abc import Iterable, Mapping
from typing import Final

from msgspec import Struct

from rostra.common.model.catalog import Check, HealthStatus, Node, Service
from rostra.common.model.refused_entry import RefusedEntry
from rostra.common.model.topics import node_check_key, node_service_key
from rostra.errors import UNKNOWN_TOKEN
from rostra.local.core import LocalState
from rostra.local.spellings import catalog_key

FIRST_PAUSE_S: Final = 1.0
MAX_PAUSE_S: Final = 60.0
"""Retries never stop, because a permission can be granted at any time without the agent being notified."""
_LACKS: Final = "lacks permission "
_FILE: Final = "a configuration file"
_API: Final = "the API"
_SETTINGS: Final = {"docker": "containers.token", "kubernetes": "kubernetes.token"}
"""The setting with the token of a source, by the name of the source."""


class _Refusal(Struct, frozen=True):
    entry: object
    retry_at: float
    pause_s: float
    error: str


class Refusals:
    """The refusals by key. In all methods, ``entry`` is what this node wants the catalog to have, or None for a removal."""

    def __init__(self) -> None:
        self._by_key: dict[str, _Refusal] = {}
        self._times: list[tuple[float, str]] = []
        """A heap of retry times, each with its key. It may still have outdated times of a key."""

    def __len__(self) -> int:
        return len(self._by_key)

    def __contains__(self, key: str) -> bool:
        return key in self._by_key

    @property
    def deadline(self) -> float | None:
        """Time at which the next entry may be sent again."""
        while self._times and not self._is_current(*self._times[0]):
            heapq.heappop(self._times)
        return self._times[0][0] if self._times else None

    def add(self, key: str, entry: object, now: float, jitter: float, error: str = "") -> bool:
        """Records a refusal. Returns False if the same entry was refused before. ``jitter`` (1 or more) lengthens the pause,
        so that the agents of a cluster do not send at the same time."""
        before = self._by_key.get(key)
        is_new = before is None or before.entry is not entry
        pause_s = FIRST_PAUSE_S if before is None or is_new else min(before.pause_s * 2, MAX_PAUSE_S)
        retry_at = now + pause_s * jitter
        self._by_key[key] = _Refusal(entry, retry_at, pause_s, error)
        heapq.heappush(self._times, (retry_at, key))
        return is_new

    def is_paused(self, key: str, entry: object, now: float) -> bool:
        """Whether the entry must not be sent yet. Forgets the refusal of a former entry."""
        refusal = self._by_key.get(key)
        if refusal is not None and refusal.entry is not entry:
            self.forget(key)
            return False
        return refusal is not None and now < refusal.retry_at

    def errors(self) -> dict[str, str]:
        """Returns the catalog's last error, by key."""
        return {key: refusal.error for key, refusal in self._by_key.items()}

    def forget(self, key: str) -> None:
        self._by_key.pop(key, None)

    def due(self, now: float) -> list[str]:
        """Returns the keys that may be sent again, each once."""
        found = []
        while (deadline := self.deadline) is not None and deadline <= now:
            found.append(heapq.heappop(self._times)[1])
        return found

    def make_all_due(self) -> list[str]:
        """Makes all entries due, because the permissions may have changed. Returns their keys."""
        self._by_key = {key: _Refusal(refusal.entry, 0.0, FIRST_PAUSE_S, refusal.error) for key, refusal in self._by_key.items()}
        self._times = []
        return list(self._by_key)

    def _is_current(self, retry_at: float, key: str) -> bool:
        refusal = self._by_key.get(key)
        return refusal is not None and refusal.retry_at == retry_at


class RefusedFailures:
    """The keys of the critical checks that the catalog refuses, and does not have as critical already. Keys are in lower case.

    Their instances would stay in DNS as healthy, so they must leave the catalog. A removal needs fewer permissions than a new check."""

    def __init__(self) -> None:
        self._service_checks: set[str] = set()
        self._node_checks: set[str] = set()
        self._services_in_catalog: set[str] = set()
        """The services that the catalog has, or may have."""
        self._critical_in_catalog: set[str] = set()
        """The checks that the catalog is known to have as critical."""

    def __contains__(self, key: str) -> bool:
        return key in self._service_checks or key in self._node_checks

    @property
    def has_node_check(self) -> bool:
        """Whether one of them is a check of the node. Then no service may be in the catalog."""
        return bool(self._node_checks)

    def may_be_in_catalog(self, service_id: str) -> bool:
        """Whether the catalog may have the service."""
        return catalog_key(node_service_key(service_id)) in self._services_in_catalog

    def is_critical_in_catalog(self, key: str) -> bool:
        """Whether the catalog is known to have the check as critical."""
        return key in self._critical_in_catalog

    def on_full_comparison(self, remote: Mapping[str, object], unseen: Iterable[str]) -> None:
        """Records the entries of the catalog. ``unseen`` are the keys of further services that it may have."""
        self._services_in_catalog = {*unseen, *(key for key, value in remote.items() if isinstance(value, Service))}
        self._critical_in_catalog = {key for key, value in remote.items() if _is_failure(value)}

    def written(self, key: str, value: object) -> None:
        """Records that the catalog has ``value`` now; None: nothing."""
        self._services_in_catalog.discard(key)
        self.maybe_written(key, value)
        if _is_failure(value):
            self._critical_in_catalog.add(key)
        if value is not None:
            self._forget(key)

    def maybe_written(self, key: str, value: object) -> None:
        """Records a write whose result is unknown."""
        if not _is_failure(value):
            self._critical_in_catalog.discard(key)
        if isinstance(value, Service):
            self._services_in_catalog.add(key)

    def refused(self, key: str, check: Check) -> None:
        """Records that the catalog has refused a check. It counts only if it is critical, and the catalog does not have it as critical."""
        if _is_failure(check) and key not in self._critical_in_catalog:
            (self._service_checks if check.service_id else self._node_checks).add(key)

    def on_local_entry(self, key: str, local: object) -> None:
        """Forgets a refused failure when its check has recovered or was removed on this node."""
        if not _is_failure(local):
            self._forget(key)

    def _forget(self, key: str) -> None:
        self._service_checks.discard(key)
        self._node_checks.discard(key)


def _is_failure(entry: object) -> bool:
    return isinstance(entry, Check) and entry.status is HealthStatus.CRITICAL


def describe_refusal(state: LocalState, entry: Node | Service | Check, error: str) -> RefusedEntry:
    """Returns why the entry is refused, and what to do about it. ``error`` is the catalog's response to the first token.

    The result names no token, because everyone who may read the entry can see it.
    """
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
        return "Register it again with a token that has write permission on it."
    if state.token(entry):
        return f"It has its own token. Give that token the permission, or change or remove {setting}."
    advice = f"Set {setting}, or acl.tokens.config_file_service_registration, to a token with that permission."
    if isinstance(entry, Check) and not entry.service_id:
        return advice
    return f"{advice} Or, in a cluster created with rostra init, run: rostra node grant {state.node.name} -policy POLICY"
