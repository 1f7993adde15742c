"""The state of this node's services and checks. It is authoritative for the node's entries in the catalog.

An entry (a service or check) is either *registered* through the API, or *defined* by a configuration file or by another *source*, such as
Docker or Kubernetes. An *origin* is one object of such a source, for example a container. After a start, a source is *awaited* until it has
listed its services. Stored checks and statuses are *unclaimed* until such a source defines their service. Each entry has a *key*, made of
its kind and ID. The catalog compares keys without case, so several IDs (*spellings*) can share one catalog entry. A *heartbeat* is an
update of a TTL check. An *alias* is a check that mirrors the health of another service or node.

This module does no I/O: times are seconds of one monotonic clock, passed as ``now``. Every method either succeeds completely, or raises and
changes nothing. ``take_changes`` returns the keys of what changed, for the sync with the catalog (``anti_entropy``) and for the check runs
(``runs``). Registrations are stored on disk; current statuses and outputs are not.
"""

import copy
import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from msgspec.structs import replace

from rostra.common.agent_api import rules
from rostra.common.agent_api.rules import CHECK_OUTPUT_MAX_SIZE as CHECK_OUTPUT_MAX_SIZE
from rostra.common.agent_api.rules import MAINTENANCE as MAINTENANCE
from rostra.common.agent_api.rules import MAX_OUTPUT_BYTES as MAX_OUTPUT_BYTES
from rostra.common.agent_api.rules import name_checks, refuse_reserved_ids, validated
from rostra.common.model.catalog import Check, HealthStatus, Node, Service, maintenance_check_id
from rostra.common.model.rules import check_service_and_checks
from rostra.common.model.topics import SEPARATOR, node_check_key, node_service_key
from rostra.errors import BadRequest, Conflict
from rostra.local.checks.alias import alias_outcome
from rostra.local.records import EXTERNAL_SOURCE, MANY, STATED, CheckState, Origin, Registered, ServiceState, after_run, with_status
from rostra.local.spellings import Spellings, catalog_key

NO_TOKENS: Final[Mapping[str, str]] = frozendict()
MAX_RESULT_LENGTH: Final = MAX_OUTPUT_BYTES + 4096
"""Maximum number of characters in the result of a run. Runners limit the body, but not the text around it, such as an HTTP status line."""


@dataclass(frozen=True, slots=True)
class Definitions:
    """Services with their checks, and further checks, from the configuration files or from one origin of another source. ``tokens`` has
    the secrets of those that name a token, by key."""

    services: Sequence[tuple[Service, Sequence[Check]]] = ()
    checks: Sequence[Check] = ()
    tokens: Mapping[str, str] = field(default_factory=dict, repr=False)


class LocalState:
    """Services and checks of the node ``node``. ``own`` are the agent's built-in services (``consul`` on a server); clients can neither
    register nor remove them."""

    def __init__(
        self,
        node: Node,
        *,
        own: Sequence[Service] = (),
        output_max_size: int = CHECK_OUTPUT_MAX_SIZE,
        discard_output: bool = False,
        on_service_change: Callable[[], None] = lambda: None,
        on_check_change: Callable[[Check], None] = lambda check: None,
    ) -> None:
        self.node = node
        self.discard_output = discard_output
        self._own = {service.id: service for service in own}
        self._own_entries = {catalog_key(node_service_key(service.id)): service for service in own}
        self._services: dict[str, ServiceState] = {}
        self._on_service_change = on_service_change
        """Called just before a service is added, changed or removed."""
        self._on_check_change = on_check_change
        """Called with a check that is added, changed or removed, unless it only takes the name or the tags of its changed service."""
        self._checks: dict[str, CheckState] = {}
        self._check_ids_by_service: dict[str, tuple[str, ...]] = {}
        self._aliases: dict[str, None] = {}
        """The IDs of the alias checks, as an ordered set."""
        self._ttl_checks: dict[str, None] = {}
        self._spellings = Spellings()
        self._earliest_ttl_expiry = math.inf
        self._may_await_results = False
        """Whether ``await_results`` was called."""
        self._defined_services: set[str] = set()
        """The IDs of the services that the configuration files define."""
        self._defined_checks: set[str] = set()
        """The IDs of the checks that the configuration files define."""
        self._inherited: set[str] = set()
        """The IDs of *inherited* checks: checks from a file whose service was replaced by a registration through the API. They stay with
        that service if the file's definition is removed."""
        self._origins: dict[str, Origin] = {}
        """The origin of each entry that a source other than the files defines, by key."""
        self._keys_by_origin: dict[Origin, tuple[str, ...]] = {}
        self._awaited_sources: frozenset[str] = frozenset()
        self._overdue_sources: frozenset[str] = frozenset()
        """Sources whose first list is so late that their former services leave the catalog."""
        self._unclaimed_checks: dict[str, Registered] = {}
        """Stored checks, such as maintenance, whose service an awaited source may still define, by key."""
        self._unclaimed_statuses: dict[str, tuple[HealthStatus, str, float]] = {}
        """Status, output and expiry time of stored heartbeats and results whose check an awaited source may still define, by ID."""
        self._output_max_size = output_max_size
        self._changes: set[str] = set()
        """The keys that have changed since the last ``take_changes``."""
        self._tokens: dict[str, str] = {}
        """Secrets of the tokens that registered the entries, by key."""
        self._heartbeat_tokens: dict[str, str] = {}
        """The secret of the last heartbeat of each TTL check since its registration, by ID."""
        self.gone_tokens: frozenset[str] = frozenset()
        """The secrets of heartbeats whose token is known to no longer exist."""
        self._first_outputs: dict[str, bool] = {}
        """The checks for which no output was sent to the catalog since their registration, by ID. The value says whether there is an output
        yet."""

    def copy(self) -> LocalState:
        """Returns an independent copy, without pending changes."""
        other = copy.copy(self)
        other._services = dict(self._services)
        other._checks = dict(self._checks)
        other._check_ids_by_service = dict(self._check_ids_by_service)
        other._aliases = dict(self._aliases)
        other._ttl_checks = dict(self._ttl_checks)
        other._spellings = self._spellings.copy()
        other._defined_services = set(self._defined_services)
        other._defined_checks = set(self._defined_checks)
        other._inherited = set(self._inherited)
        other._origins = dict(self._origins)
        other._keys_by_origin = dict(self._keys_by_origin)
        other._unclaimed_checks = dict(self._unclaimed_checks)
        other._unclaimed_statuses = dict(self._unclaimed_statuses)
        other._changes = set()
        other._tokens = dict(self._tokens)
        other._heartbeat_tokens = dict(self._heartbeat_tokens)
        other._first_outputs = dict(self._first_outputs)
        return other

    # Queries

    def services(self) -> Mapping[str, Service]:
        """Registered services by ID, sorted, without the built-in ones."""
        return {service_id: record.service for service_id, record in sorted(self._services.items())}

    def listed_services(self, service_id: str, after: str) -> Iterable[Service]:
        """Returns the services whose ID sorts after ``after``, for paging. A non-empty ``service_id`` selects only that service."""
        if not service_id:
            return (service for service in self.services().values() if service.id > after)
        record = self._services.get(service_id)
        return (record.service,) if record is not None and service_id > after else ()

    def listed_checks(self, concerning: Sequence[str], after: str) -> Iterable[Check]:
        """Returns the checks whose ID sorts after ``after``, for paging. If ``concerning`` has service IDs, only their checks and the
        node's are returned."""
        checks = self.checks_concerning(("", *concerning)) if concerning else self.checks().values()
        return (check for check in checks if check.check_id > after)

    def registered_tags(self, service_id: str) -> tuple[str, ...]:
        """Returns the tags of a registered service as they were registered, even if another client has overridden them in the catalog."""
        return self._services[service_id].registered.tags

    def own_services(self) -> Mapping[str, Service]:
        """Built-in services by ID."""
        return self._own

    def service(self, service_id: str) -> Service | None:
        """Returns a registered or built-in service."""
        record = self._services.get(service_id)
        return record.service if record is not None else self._own.get(service_id)

    def checks(self) -> Mapping[str, Check]:
        """All checks by ID, sorted."""
        return {check_id: record.check for check_id, record in sorted(self._checks.items())}

    def check(self, check_id: str) -> Check | None:
        record = self._checks.get(check_id)
        return record.check if record is not None else None

    def entry(self, key: str) -> Service | Check | None:
        """Returns what the catalog should have under ``key``, which is compared without case. If the IDs of several services differ only
        in case, the catalog can have only one: the built-in one, else the one registered last, with its checks."""
        if key.startswith("service"):
            own = self._own_entries.get(catalog_key(key))
            return own or next((self._services[each].service for each in self._spellings.latest_first(key)), None)
        checks = (self._checks[each].check for each in self._spellings.latest_first(key))
        return next((check for check in checks if not check.service_id or self._is_in_catalog(check.service_id)), None)

    def case_variants(self, service_id: str) -> list[str]:
        """Returns the IDs of other services of this node that differ from ``service_id`` only in case."""
        key = node_service_key(service_id)
        own = self._own_entries.get(catalog_key(key))
        return [each for each in (*([own.id] if own else ()), *self._spellings.latest_first(key)) if each != service_id]

    def spellings(self, key: str) -> Sequence[str]:
        """Returns the registered IDs that the catalog has under ``key``. A registration with any of them replaces that entry."""
        return self._spellings.latest_first(key)

    def token(self, entry: Service | Check) -> str:
        """Returns the secret of the token that registered the entry. A check without one uses that of its service. An empty string means
        that a token of the agent applies."""
        if not self._tokens:
            return ""
        if isinstance(entry, Service):
            return self._tokens.get(node_service_key(entry.id), "")
        return self._tokens.get(node_check_key(entry.check_id)) or self._tokens.get(node_service_key(entry.service_id), "")

    def is_defined(self, entry: Service | Check) -> bool:
        """Whether a configuration file or another source defines the entry."""
        if isinstance(entry, Service):
            return entry.id in self._defined_services or node_service_key(entry.id) in self._origins
        return entry.check_id in self._defined_checks or node_check_key(entry.check_id) in self._origins

    def is_from_source(self, key: str) -> bool:
        """Whether a source other than the files defines the entry."""
        return key in self._origins

    def origin(self, key: str) -> Origin | None:
        """Returns the origin that defines the entry, or None if it comes from a file or a request."""
        return self._origins.get(key)

    def has_origin(self, origin: Origin) -> bool:
        """Whether any entry is from this origin."""
        return origin in self._keys_by_origin

    def may_be_defined(self, remote: Service) -> bool:
        """Whether a service in the catalog is from a source that is still awaited, and not yet so late that its former services must leave
        the catalog."""
        return remote.meta.get(EXTERNAL_SOURCE) in self._awaited_sources - self._overdue_sources

    def count(self) -> tuple[int, int]:
        """Returns the numbers of services and checks."""
        return len(self._services), len(self._checks)

    def checks_of(self, service_id: str) -> list[Check]:
        """Returns the checks of a service, or of the node if ``service_id`` is empty."""
        return [self._checks[check_id].check for check_id in self._check_ids_by_service.get(service_id, ())]

    def checks_concerning(self, service_ids: Iterable[str]) -> list[Check]:
        """Returns the checks of all these services, sorted by ID. An empty ID stands for the node."""
        found = [check for service_id in set(service_ids) for check in self.checks_of(service_id)]
        return sorted(found, key=lambda check: check.check_id)

    def registered(self) -> dict[str, Registered]:
        """Returns the registrations that must survive a restart, by key: all except those that a source defines."""
        keys = (*map(node_service_key, self._services), *map(node_check_key, self._checks), *self._unclaimed_checks)
        return {key: found for key in keys if (found := self.registration(key)) is not None}

    def registration(self, key: str) -> Registered | None:
        """Returns the record to store on disk for ``key``, or None if there is none. An entry that a file or a source defines has none,
        except for an inherited check that is no script. A service with an inherited script check is marked as inherited itself."""
        kind, _, name = key.partition(SEPARATOR)
        record = self._services.get(name) if kind == "service" else self._checks.get(name)
        if record is None:
            return self._unclaimed_checks.get(key)
        if kind == "service":
            is_inherited = self._has_inherited_script(name)
        else:
            is_inherited = name in self._inherited and not rules.is_script(self._checks[name].check)
        is_defined = key in self._origins or name in (self._defined_services if kind == "service" else self._defined_checks)
        return None if is_defined and not is_inherited else Registered(record.registered, self._tokens.get(key, ""), is_inherited)

    def ttl_left(self, check_id: str, now: float) -> float | None:
        """Returns the seconds until the last heartbeat of a TTL check expires."""
        record = self._checks.get(check_id)
        return record.ttl_deadline - now if record is not None and record.ttl_deadline is not None else None

    def has_first_output(self, check_id: str) -> bool:
        """Whether the check has had an output since its registration, and ``mark_sent`` was not called since."""
        return self._first_outputs.get(check_id, False)

    def mark_sent(self, *entries: object) -> None:
        """Records that the catalog has these entries as they are now, or that they are on their way."""
        for entry in entries:
            if isinstance(entry, Check) and self.has_first_output(entry.check_id):
                del self._first_outputs[entry.check_id]

    @property
    def deadline(self) -> float | None:
        """Lower bound for the next expiry of a TTL. It may be too early: it is read after every heartbeat, and an exact value would need a
        scan of all checks."""
        return self._earliest_ttl_expiry if self._earliest_ttl_expiry < math.inf else None

    def take_changes(self) -> set[str]:
        """Returns the keys (``node_service_key``, ``node_check_key``) of all that was added, changed or removed since the last call."""
        changes, self._changes = self._changes, set()
        return changes

    # Registration

    def register_service(
        self, service: Service, checks: Sequence[Check] = (), *, replace_checks: bool = False, token: str = "", now: float
    ) -> None:
        """Adds or replaces a service with its checks. ``replace_checks`` removes the service's checks that are not in ``checks``. ``token``
        replaces that of an earlier registration."""
        service, named = self._validate(service, checks)
        self._refuse_if_from_source(*_keys(service, named))
        if replace_checks:
            listed = {check.check_id for check in named}
            for check_id in self._check_ids_by_service.get(service.id, ()):
                if check_id not in listed:
                    self._drop_check(check_id)
        was_defined = service.id in self._defined_services
        self._put_service(service, token)
        for check_id in self._check_ids_by_service.get(service.id, ()):  # also restarts the removal timers of separately registered checks
            if self._checks[check_id].critical_since is not None:
                self._checks[check_id] = replace(self._checks[check_id], critical_since=now)
        for check in named:
            self._put_check(check, now, token)
        if was_defined:
            remaining = self._defined_checks.intersection(self._check_ids_by_service.get(service.id, ()))
            self._inherited |= remaining
            self._changes.update(map(node_check_key, remaining))
        self._update_aliases(now)

    def deregister_service(self, service_id: str, now: float) -> None:
        """Removes a service with its checks. Raises ``NotFound``."""
        if service_id not in self._services:
            raise rules.unknown_service(service_id)
        self._refuse_if_from_source(node_service_key(service_id))
        self._drop_service(service_id)
        self._update_aliases(now)

    def register_check(self, check: Check, now: float, token: str = "") -> None:
        """Adds or replaces a check of the node, or of one of its services."""
        check = rules.accepted_check(self.node.name, check)
        if check.service_id and check.service_id not in self._services:
            raise rules.missing_service(check)
        self._refuse_if_from_source(node_check_key(check.check_id))
        self._put_check(check, now, token)
        self._update_aliases(now)

    def deregister_check(self, check_id: str, now: float) -> None:
        """Removes a check. Raises ``NotFound``."""
        if check_id not in self._checks:
            raise rules.unknown_check(check_id)
        self._refuse_if_from_source(node_check_key(check_id))
        self._drop_check(check_id)
        self._update_aliases(now)

    def set_maintenance(self, service_id: str, *, enable: bool, reason: str, token: str = "", now: float) -> None:
        """Enables or disables maintenance of a service, or of the node if ``service_id`` is empty. Maintenance is a critical check.
        ``token`` is used if the service has none, because an operator's token may be deleted soon."""
        if service_id and service_id not in self._services:
            raise rules.unknown_service(service_id)
        check_id = maintenance_check_id(service_id)
        if enable:
            check = rules.maintenance_check(service_id, reason)
            check_service_and_checks(self.node.name, None, [check])
            self._put_check(check, now, "" if self._tokens.get(node_service_key(service_id)) else token)
        elif check_id in self._checks:
            self._drop_check(check_id)
        self._update_aliases(now)

    def define(self, definitions: Definitions, now: float, origin: Origin | None = None) -> None:
        """Applies the definitions of ``origin``, or of the configuration files, and removes what only their previous definitions had.
        Existing checks keep their status, unless they have the type ``STATED``, whose status the source sets.

        If a file uses an ID that is in use, the file wins: a registration is replaced, and an origin loses all its entries. If an origin
        uses an ID that is in use, ``Conflict`` is raised. An origin defines only services, and applying it takes a time that does not
        depend on the number of other entries.
        """
        if origin is not None:
            self._define_origin(definitions, now, origin)
            return
        other = self.copy()
        other._define_files(definitions, now)
        other._changes |= self._changes
        vars(self).update(vars(other))

    def await_source(self, source: str) -> None:
        """Keeps the stored checks and statuses that may belong to this source's services, until ``stop_awaiting``. Call it before
        ``restore``."""
        self._awaited_sources |= {source}

    def mark_overdue(self, source: str) -> bool:
        """Lets the services of an awaited source be removed from the catalog, but keeps their stored checks. Returns False if the source
        was already overdue."""
        is_new = source not in self._overdue_sources
        self._overdue_sources |= {source}
        return is_new

    def stop_awaiting(self, source: str) -> None:
        """Records that the source has listed its services. After the last source, the unclaimed checks and statuses are discarded."""
        self._awaited_sources -= {source}
        if not self._awaited_sources:
            self._changes.update(self._unclaimed_checks)
            self._unclaimed_checks, self._unclaimed_statuses = {}, {}

    def restore(
        self, services: Iterable[Service], checks: Iterable[Check], now: float, tokens: Mapping[str, str] = NO_TOKENS
    ) -> list[BadRequest]:
        """Restores the registrations from before a restart, except those that a file defines. Without ``restore_status``, checks are
        critical until their first run. One success is then enough, whatever the threshold, so that a crash makes no service unavailable
        for longer than one interval. ``tokens`` has the secrets by key. Returns an error for each registration that an earlier version
        accepted and this version refuses."""
        refused = []
        for service in services:
            if service.id not in self._defined_services and service.id not in self._own:
                try:
                    self.register_service(service, token=tokens.get(node_service_key(service.id), ""), now=now)
                except BadRequest as error:
                    refused.append(error)
        for check in checks:
            has_owner = not check.service_id or check.service_id in self._services
            if check.check_id not in self._defined_checks and (has_owner or self._awaited_sources):
                key, check = node_check_key(check.check_id), replace(check, status=HealthStatus.CRITICAL, output="")
                try:
                    check_service_and_checks(self.node.name, None, [check])
                    check = check if check.type == MAINTENANCE else validated(check)
                except BadRequest as error:
                    refused.append(error)
                    continue
                if has_owner:
                    self._restore_check(check, now, tokens.get(key, ""))
                else:
                    self._unclaimed_checks[key] = Registered(check, tokens.get(key, ""))
        self._update_aliases(now)
        return refused

    # Status of checks

    def heartbeat_token(self, check: Check) -> str:
        """Returns the secret of a TTL check's last heartbeat. Before the first one, returns that of its registration."""
        return self._heartbeat_tokens.get(check.check_id, self.token(check))

    def update_ttl(self, check_id: str, status: HealthStatus, output: str, now: float, token: str = "") -> None:
        """Records a heartbeat. Raises ``NotFound`` if the check does not exist or has no TTL."""
        check = rules.ttl_check(self.check(check_id), check_id)
        self._heartbeat_tokens[check_id] = token
        output = rules.truncated_output(output, self.output_max_size(check))
        self._set_ttl_deadline(check_id, now + check.definition.ttl_s)
        self._set(check_id, status, output, now)
        self._update_aliases(now)

    def restore_status(self, check_id: str, status: HealthStatus, output: str, left_s: float, now: float) -> None:
        """Restores the status from before a restart, if the check exists, or an awaited source defines it within ``left_s`` seconds. A TTL
        starts again, because the stopped agent may have missed a heartbeat. The status of another check holds until its results reach a
        threshold."""
        record = self._checks.get(check_id)
        if record is None and self._awaited_sources:
            self._unclaimed_statuses[check_id] = status, output, now + left_s
        elif record is not None and record.check.type not in (MAINTENANCE, STATED):
            if ttl_s := record.check.definition.ttl_s:
                self._set_ttl_deadline(check_id, now + ttl_s)
            else:
                self._checks[check_id] = replace(record, successes=0)
            self._set(check_id, status, output, now)
            self._first_outputs[check_id] = False  # the first output is that of the next heartbeat or run
            self._update_aliases(now)

    def await_results(self) -> None:
        """Makes checks keep the status that the catalog has, until their own first result. TTL and maintenance checks are excluded. A
        critical status before that result would invalidate the sessions that are bound to the check."""
        self._may_await_results = True
        for check_id, record in self._checks.items():
            if not record.check.definition.ttl_s and record.check.type != MAINTENANCE:
                self._checks[check_id] = replace(record, awaits_result=True)

    def awaits_result(self, entry: Service | Check) -> bool:
        """Whether the entry awaits a first check result. A service and all its checks do so as long as any one of those checks does."""
        service_id = entry.id if isinstance(entry, Service) else entry.service_id
        check_ids = (entry.check_id,) if isinstance(entry, Check) and not service_id else self._check_ids_by_service.get(service_id, ())
        return self._may_await_results and any(self._checks[each].awaits_result for each in check_ids)

    def adopt_status(self, remote: Check, now: float) -> None:
        """Takes status and output from the catalog's entry, if the check awaits its first result."""
        record = self._checks.get(remote.check_id)
        if record is not None and record.awaits_result and self._set(remote.check_id, remote.status, remote.output, now):
            self._first_outputs[remote.check_id] = False  # the first output is that of its first run
            self._update_aliases(now)

    def record_result(self, check_id: str, status: HealthStatus, output: str, now: float) -> None:
        """Records the result of one run. The status of the check changes when a threshold is reached. Ignores a check that was removed
        during the run."""
        record = self._checks.get(check_id)
        if record is None:
            return
        self._checks[check_id], new_status = after_run(record, status)
        if new_status is not None:
            self._set_result(check_id, new_status, output, now)
            self._update_aliases(now)

    def set_alias_status(self, check_id: str, status: HealthStatus, output: str, now: float) -> None:
        """Sets the status of an alias whose target is on another node."""
        if check_id in self._checks:
            self._set_result(check_id, status, output, now)
            self._update_aliases(now)

    def override_tags(self, service_id: str, tags: tuple[str, ...]) -> None:
        """Adopts tags that another client set in the catalog, if the service allows this (``enable_tag_override``)."""
        record = self._services.get(service_id)
        if record is not None and record.service.enable_tag_override and record.service.tags != tags:
            self._on_service_change()
            self._services[service_id] = replace(record, service=replace(record.service, tags=tags))
            for check_id in self._check_ids_by_service.get(service_id, ()):
                self._amend(check_id, service_tags=tags)

    def tick(self, now: float) -> None:
        """Makes TTL checks critical whose heartbeat is overdue."""
        for check_id in self._ttl_checks:
            record = self._checks[check_id]
            if record.ttl_deadline is not None and record.ttl_deadline <= now:
                self._checks[check_id] = replace(record, ttl_deadline=None)
                output = rules.expired_output(record.check.output, is_token_gone=self.heartbeat_token(record.check) in self.gone_tokens)
                self._set(check_id, HealthStatus.CRITICAL, output, now)
        deadlines = (self._checks[check_id].ttl_deadline for check_id in self._ttl_checks)
        self._earliest_ttl_expiry = min((deadline for deadline in deadlines if deadline is not None), default=math.inf)
        self._update_aliases(now)

    def overdue(self, now: float) -> list[str]:
        """Returns the IDs of services with a check that has been critical for longer than ``deregister_critical_service_after``."""
        found = {
            record.check.service_id: None
            for record in self._checks.values()
            if record.check.service_id
            and record.critical_since is not None
            and 0 < record.check.definition.deregister_critical_service_after_s < now - record.critical_since
            and node_service_key(record.check.service_id) not in self._origins
        }
        return list(found)

    def reap(self, now: float) -> list[str]:
        """Removes the ``overdue`` services, and returns their IDs."""
        overdue = self.overdue(now)
        for service_id in overdue:
            self._drop_service(service_id)
        self._update_aliases(now)
        return overdue

    def output_max_size(self, check: Check) -> int:
        return rules.output_limit(check, self._output_max_size)

    # Internals

    def _validate(self, service: Service, checks: Sequence[Check]) -> tuple[Service, list[Check]]:
        """Returns the service and its checks with their defaults. Raises ``BadRequest``."""
        if service.name and service.id in self._own:
            raise BadRequest(f"service ID {service.id!r} belongs to the agent itself", field="ID")
        return rules.accepted_service(self.node.name, service, checks)

    def _origins_for_key(self, key: str) -> list[Origin | None]:
        """Returns the origin of each entry that has this key, ignoring case. The origin is None for an entry from a file or a request."""
        kind = key.partition(SEPARATOR)[0]
        return [self._origins.get(f"{kind}{SEPARATOR}{each}") for each in self._spellings.latest_first(key)]

    def _refuse_if_from_source(self, *keys: str) -> None:
        for key in keys if self._origins else ():
            for origin in filter(None, self._origins_for_key(key)):
                raise BadRequest(
                    f"{_describe_key(key)} is managed by {origin.name} and cannot be changed directly; "
                    "you can still enable maintenance mode",
                    field=_id_field(key),
                )

    def _define_origin(self, definitions: Definitions, now: float, origin: Origin) -> None:
        assert not definitions.checks
        services = [self._validate(service, checks) for service, checks in definitions.services]
        refuse_reserved_ids([check for _, checks in services for check in checks])
        keys = tuple(key for service, checks in services for key in _keys(service, checks))
        self._refuse_taken(keys, origin)
        # Nothing below raises, so the state needs no copy.
        for key in set(self._keys_by_origin.pop(origin, ())).difference(keys):
            del self._origins[key]
            kind, _, name = key.partition(SEPARATOR)
            if kind == "service":
                self._drop_service(name)
            elif name in self._checks:
                self._drop_check(name)
        if keys:
            self._keys_by_origin[origin] = keys
            self._origins.update(dict.fromkeys(keys, origin))
        for service, checks in services:
            before = self._services.get(service.id)
            if before is None or before.registered != service:
                self._put_service(service, definitions.tokens.get(node_service_key(service.id), ""))
            for check in checks:
                if check.check_id not in self._checks or self._checks[check.check_id].registered != check:
                    self._put_check(check, now, definitions.tokens.get(node_check_key(check.check_id), ""))
                    if check.type == STATED:
                        self._set(check.check_id, check.status, check.output[: self.output_max_size(check)], now)
            if before is None:
                self._claim_stored_state(service.id, now)
        self._update_aliases(now)

    def _refuse_taken(self, keys: Sequence[str], origin: Origin) -> None:
        seen = set()
        for key in keys:
            if catalog_key(key) in seen:
                raise BadRequest(f"{_describe_key(key)} is used twice", field=_id_field(key))
            seen.add(catalog_key(key))
            if catalog_key(key) in self._own_entries:
                raise BadRequest(f"{_describe_key(key)} belongs to the agent itself", field=_id_field(key))
            for other in self._origins_for_key(key):
                if other != origin:
                    raise Conflict(f"{_describe_key(key)} belongs to {other.name if other else 'a configuration file or a request'}")

    def _claim_stored_state(self, service_id: str, now: float) -> None:
        """Gives a service of a source the checks and statuses that it had before the start."""
        for key, early in list(self._unclaimed_checks.items()):
            if isinstance(early.entry, Check) and early.entry.service_id == service_id:
                del self._unclaimed_checks[key]
                if early.entry.check_id not in self._checks:
                    self._restore_check(early.entry, now, early.token)
        for check_id in self._check_ids_by_service.get(service_id, ()):
            if (stored := self._unclaimed_statuses.pop(check_id, None)) is not None and stored[2] > now:
                self.restore_status(check_id, stored[0], stored[1], stored[2] - now, now)

    def _restore_check(self, check: Check, now: float, token: str) -> None:
        self._put_check(check, now, token)
        # ``MANY`` exceeds every threshold, so the first success makes the check pass.
        self._checks[check.check_id] = replace(self._checks[check.check_id], successes=MANY)

    def _has_inherited_script(self, service_id: str) -> bool:
        """Whether the service has inherited a script check from a file. It is then removed with that file, because a script must not
        outlive its file, and an instance must not outlive its check."""
        inherited = self._inherited.intersection(self._check_ids_by_service.get(service_id, ()))
        return any(rules.is_script(self._checks[check_id].check) for check_id in inherited)

    def _define_files(self, definitions: Definitions, now: float) -> None:
        """Replaces the definitions of the configuration files. It may raise halfway, so ``define`` calls it on a copy of the state."""
        services = {service.id: (service, name_checks(service, checks)) for service, checks in definitions.services}
        checks = [replace(check, check_id=check.check_id or check.name) for check in definitions.checks]
        check_ids = {check.check_id for check in checks} | {check.check_id for _, named in services.values() for check in named}
        for key in (*map(node_service_key, services), *map(node_check_key, check_ids)):
            for origin in filter(None, self._origins_for_key(key)):
                self._define_origin(Definitions(), now, origin)
        owners = {self._checks[check_id].check.service_id for check_id in self._inherited}
        # A service with an inherited script check counts as defined by the files, so it is removed below unless they still need it.
        self._defined_services.update(filter(self._has_inherited_script, owners - {check.service_id for check in checks}))
        staying = {check_id for check_id in self._inherited if self._checks[check_id].check.service_id not in services}
        self._changes.update(map(node_check_key, self._inherited), map(node_service_key, owners))
        for check_id in self._defined_checks - check_ids - staying:
            if check_id in self._checks:
                self._drop_check(check_id)
        for service_id in self._defined_services - services.keys():
            if service_id in self._services:
                self._drop_service(service_id)
        for service, named in services.values():
            self.register_service(service, named, now=now)
        for check in checks:
            # a file's check must not belong to a source's service: at the next start, files are loaded before that service exists
            self._refuse_if_from_source(node_service_key(check.service_id))
            self.register_check(check, now)
        for key, token in definitions.tokens.items():
            self._set_token(key, token)
        self._defined_services, self._defined_checks, self._inherited = set(services), check_ids, set()
        self._update_aliases(now)

    def _set_token(self, key: str, token: str) -> None:
        if token:
            self._tokens[key] = token
        else:
            self._tokens.pop(key, None)

    def _put_service(self, service: Service, token: str) -> None:
        self._on_service_change()
        self._services[service.id] = ServiceState(service, service)
        self._defined_services.discard(service.id)
        self._set_token(node_service_key(service.id), token)
        self._spellings.add(node_service_key(service.id), service.id)
        self._changes.add(node_service_key(service.id))
        self._mark_case_variants_changed(service.id)
        for check_id in self._check_ids_by_service.get(service.id, ()):
            self._amend(check_id, service_name=service.name, service_tags=service.tags)

    def _put_check(self, check: Check, now: float, token: str = "") -> None:
        """Adds or replaces a check. An existing check keeps its status and its counters, so that a repeated registration does not make it
        flap. Its removal timer starts again."""
        before = self._checks.get(check.check_id)
        if before is not None:
            self._drop_check(check.check_id)
        service = self._services.get(check.service_id)
        current = replace(check, node=self.node.name, output="")
        if service is not None:
            current = replace(current, service_name=service.service.name, service_tags=service.service.tags)
        if before is not None:
            current = replace(current, status=before.check.status, output=before.check.output)
        self._on_check_change(current)
        ttl_s = check.definition.ttl_s
        if before is None:
            self._checks[check.check_id] = CheckState(current, check)
        else:
            self._checks[check.check_id] = replace(before, check=current, registered=check, ttl_deadline=None, critical_since=None)
        if ttl_s:
            self._ttl_checks[check.check_id] = None
            self._set_ttl_deadline(check.check_id, now + ttl_s)
        self._check_ids_by_service[check.service_id] = (*self._check_ids_by_service.get(check.service_id, ()), check.check_id)
        self._spellings.add(node_check_key(check.check_id), check.check_id)
        if check.definition.alias_service or check.definition.alias_node:
            self._aliases[check.check_id] = None
        self._defined_checks.discard(check.check_id)
        self._set_token(node_check_key(check.check_id), token)
        self._first_outputs[check.check_id] = False
        self._changes.add(node_check_key(check.check_id))

    def _drop_check(self, check_id: str) -> None:
        record = self._checks.pop(check_id)
        self._on_check_change(record.check)
        siblings = tuple(each for each in self._check_ids_by_service.pop(record.check.service_id) if each != check_id)
        if siblings:
            self._check_ids_by_service[record.check.service_id] = siblings
        if check_id in self._inherited:
            self._inherited.remove(check_id)
            self._changes.add(node_service_key(record.check.service_id))  # it may no longer depend on a script
        self._aliases.pop(check_id, None)
        self._ttl_checks.pop(check_id, None)
        self._heartbeat_tokens.pop(check_id, None)
        self._first_outputs.pop(check_id, None)
        self._spellings.remove(node_check_key(check_id), check_id)
        self._tokens.pop(node_check_key(check_id), None)
        self._changes.add(node_check_key(check_id))

    def _drop_service(self, service_id: str) -> None:
        for check_id in self._check_ids_by_service.get(service_id, ()):
            self._drop_check(check_id)
        self._on_service_change()
        del self._services[service_id]
        self._spellings.remove(node_service_key(service_id), service_id)
        self._tokens.pop(node_service_key(service_id), None)
        self._changes.add(node_service_key(service_id))
        self._mark_case_variants_changed(service_id)

    def _is_in_catalog(self, service_id: str) -> bool:
        """Whether the catalog should have this service, and not another one whose ID differs only in case."""
        service = self.entry(node_service_key(service_id))
        return isinstance(service, Service) and service.id == service_id

    def _mark_case_variants_changed(self, service_id: str) -> None:
        """Marks the checks of the other services with this ID in another case as changed: the catalog may need a different one now."""
        for other in self.case_variants(service_id):
            self._changes.update(map(node_check_key, self._check_ids_by_service.get(other, ())))

    def _amend(self, check_id: str, **fields: Any) -> None:
        record = self._checks[check_id]
        amended = replace(record.check, **fields)
        if amended != record.check:
            self._checks[check_id] = replace(record, check=amended)
            self._changes.add(node_check_key(check_id))

    def _set_ttl_deadline(self, check_id: str, deadline: float) -> None:
        self._checks[check_id] = replace(self._checks[check_id], ttl_deadline=deadline)
        self._earliest_ttl_expiry = min(self._earliest_ttl_expiry, deadline)

    def _set_result(self, check_id: str, status: HealthStatus, output: str, now: float) -> None:
        if (record := self._checks[check_id]).awaits_result:
            self._checks[check_id] = replace(record, awaits_result=False)
            self._changes.add(node_check_key(check_id))
            if service_id := record.check.service_id:  # the service and its other checks may have been withheld from the catalog
                self._changes |= {node_service_key(service_id), *map(node_check_key, self._check_ids_by_service[service_id])}
        self._set(check_id, status, output[:MAX_RESULT_LENGTH], now)

    def _set(self, check_id: str, status: HealthStatus, output: str, now: float) -> bool:
        """Sets status and output. Returns whether either changed."""
        record = self._checks[check_id]
        after = with_status(record, status, "" if self.discard_output else output, now)
        self._checks[check_id] = after
        if after.check.output and self._first_outputs.get(check_id) is False:
            self._first_outputs[check_id] = True
            self._changes.add(node_check_key(check_id))  # even if it is the same as before: the catalog may have an older one
        if after.check is record.check:
            return False
        self._on_check_change(after.check)
        self._changes.add(node_check_key(check_id))
        return True

    def _update_aliases(self, now: float) -> None:
        """Updates aliases with a target on this node, and aliases of aliases. Node-level aliases do not count as checks of the node here:
        two of them would keep each other critical forever."""
        # A chain of aliases needs at most one pass for each alias.
        for _ in self._aliases:
            changed = False
            for check_id in self._aliases:
                record = self._checks[check_id]
                target = record.check.definition
                if target.alias_node and target.alias_node.lower() != self.node.name.lower():
                    continue
                service_id = target.alias_service
                others = [check for check in self.checks_of("") if check.check_id not in self._aliases]
                if service_id:
                    others += [check for check in self.checks_of(service_id) if check.check_id != check_id]
                outcome = alias_outcome(self.node.name, service_id, exists=self.service(service_id) is not None, checks=others)
                output = outcome.output[: self.output_max_size(record.check)]
                changed |= self._set(check_id, outcome.status, output, now)
                if record.awaits_result and not any(self._checks[check.check_id].awaits_result for check in others):
                    self._set_result(check_id, outcome.status, output, now)
                    changed = True
            if not changed:
                return


def _keys(service: Service, checks: Iterable[Check]) -> list[str]:
    return [node_service_key(service.id), *(node_check_key(check.check_id) for check in checks)]


def _id_field(key: str) -> str:
    return "CheckID" if key.partition(SEPARATOR)[0] == "check" else "ID"


def _describe_key(key: str) -> str:
    kind, _, name = key.partition(SEPARATOR)
    return f"{kind} ID {name!r}"
