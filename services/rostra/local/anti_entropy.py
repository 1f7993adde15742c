"""Compares this node's services and checks with the catalog, and plans the commands that bring the catalog in sync. Does no I/O.

As in https://developer.hashicorp.com/consul/docs/architecture/anti-entropy, a change is sent immediately, and everything is compared at
long intervals. This module remembers what the catalog is known to have. While a command is in flight, and after it failed, the catalog's
entry is *unknown*; it is then always sent again, so that a change of leader loses nothing.

An *entry* is the node, a service or a check. Each has a *key*, as in the catalog's topic ``node:NAME``, folded to lower case as the catalog
compares them. A key is *due* if it must be sent now. A *step* is one planned command. The *owner* of a check is its service, or else the
node. *Built-in* services (``own_services``) are the agent's own, such as ``consul`` on a server. A *source*, such as Docker, defines
further services.
"""

from collections.abc import Iterable, Iterator, Mapping
from itertools import islice, takewhile
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.agent_api.rules import MAX_SYNC_BYTES, command_bytes
from rostra.common.model.catalog import (
    LEADER_CHECKS,
    NO_DEFINITION,
    SERF_HEALTH,
    Check,
    Deregistration,
    HealthStatus,
    Node,
    Registration,
    Service,
)
from rostra.common.model.refused_entry import RefusedEntry
from rostra.common.model.topics import NODE_ENTRY_KEY, SEPARATOR, Value, node_check_key, node_service_key
from rostra.local.core import MAINTENANCE, LocalState
from rostra.local.credentials import CredentialRules, Credentials, OwnTokens
from rostra.local.refusals import Refusals, RefusedFailures, describe_refusal
from rostra.local.spellings import catalog_key
from rostra.local.tags.overrides import TagOverrides
from rostra.local.write_order import WriteOrder, owner_of

MAX_CHECKS_PER_COMMAND: Final = 32
"""Maximum number of checks that one command carries together with their service."""
_LEADER_KEYS: Final = frozenset(map(node_check_key, LEADER_CHECKS))
"""The leader maintains these checks. An agent never removes one, even if it has had a check of its own with that ID."""

type Entry = Node | Service | Check


class SyncStep(Struct, frozen=True):
    """One command to send to the catalog."""

    command: Registration | Deregistration
    action: str
    """Describes the command in the agent log."""
    expected: Mapping[str, Entry | None]
    """What the catalog has under each affected key after the command; None for a removed entry."""
    credentials: Credentials
    is_alone: bool = False
    """Whether the command needs a write of its own, because it was refused before."""
    after: frozenset[str] = frozenset()
    """The keys of earlier steps that must succeed first."""


class AntiEntropy:
    """Compares ``state`` with the catalog. If only the output of a check changed, the update is delayed by ``check_update_interval_s``.
    ``tokens`` are the agent's own tokens, or None if access control is off."""

    def __init__(self, state: LocalState, tokens: OwnTokens | None = None, *, check_update_interval_s: float) -> None:
        self.tags = TagOverrides(state)
        """Decides whether the catalog's tags win for services with ``enable_tag_override``."""
        self._state = state
        self._credentials = CredentialRules(tokens)
        self._check_update_interval_s = check_update_interval_s
        self._left_to_leader = {catalog_key(node_service_key(each)) for each in state.own_services() if tokens is not None}
        """With access control, only the leader registers the built-in services: an agent's token needs no permission on them."""
        self._in_catalog: dict[str, Entry | None] = {}
        """The catalog's entries by key. The value is None if the entry is unknown."""
        self._is_catalog_unreadable = True
        """Whether ``_in_catalog`` is only assumed, because the catalog was not read."""
        self._due_keys: dict[str, None] = {}
        """The keys that must be sent now, as an ordered set."""
        self._unsynced_since: dict[str, float] = {}
        """Since when each key has been due or refused without a successful write, the oldest first."""
        self._in_flight: set[str] = set()
        """Keys of the steps in flight."""
        self._refusals = Refusals()
        """The entries that the catalog has refused, each with the pause before its next try."""
        self._refused_failures = RefusedFailures()
        """The critical checks that the catalog has refused. Their instances must be removed, or they would stay healthy there."""
        self._order = WriteOrder()
        """Says which keys must be written first, so that a failing instance never appears healthy between two writes."""
        self._withholds_services = False
        """Whether no service is sent, because the catalog refuses a failed check of the node."""
        self._tokens: dict[str, str] = {}
        """The token of each registration that has one, by key, until the catalog has removed the entry."""
        self._output_due: dict[str, float] = {}
        """Times at which delayed outputs are due, earliest first, because all have the same delay."""

    @property
    def deadline(self) -> float | None:
        """Time at which the next delayed output, or the next refused entry, is due."""
        output, refused = next(iter(self._output_due.values()), None), self._refusals.deadline
        return refused if output is None else output if refused is None else min(output, refused)

    @property
    def refused_entries(self) -> int:
        """Number of entries that the catalog refuses. The built-in services do not count: the leader registers them anyway."""
        own = (catalog_key(node_service_key(service_id)) for service_id in self._state.own_services())
        return len(self._refusals) - sum(key in self._refusals for key in own)

    @property
    def unsynced_since(self) -> Mapping[str, float]:
        """The keys with a change that the catalog lacks, and the time of that change, oldest first. Delayed check outputs do not count."""
        return self._unsynced_since

    @property
    def has_due(self) -> bool:
        """Whether any key must be sent now."""
        return bool(self._due_keys)

    def has_unsent_failure(self) -> bool:
        """Whether a due change would take an instance out of DNS: the removal of a service, or the failure of a check."""
        return any(map(self._is_new_failure, self._due_keys))

    def _is_new_failure(self, key: str) -> bool:
        local, known = self._local_entry(key), self._refused_failures
        if local is None:
            return key.startswith("service")
        if not isinstance(local, Check) or local.status is not HealthStatus.CRITICAL or known.is_critical_in_catalog(key):
            return False
        return not local.service_id or self._is_catalog_unreadable or known.may_be_in_catalog(local.service_id)

    def refusals(self) -> Iterator[RefusedEntry]:
        """Yields the refused registrations. The checks of a refused service are not listed separately."""
        for key, error in self._refusals.errors().items():
            local = self._local_entry(key)
            is_covered = isinstance(local, Check) and catalog_key(node_service_key(local.service_id)) in self._refusals
            if local is not None and not is_covered and not self._is_built_in(key):
                yield describe_refusal(self._state, local, error)

    def has_service(self, service_id: str) -> bool:
        """Whether the catalog is known to have the service."""
        return self._in_catalog.get(catalog_key(node_service_key(service_id))) is not None

    def due_among(self, keys: Iterable[str]) -> set[str]:
        """Returns those of ``keys`` that the catalog does not have yet, folded to lower case."""
        return {key for key in map(catalog_key, keys) if key in self._due_keys}

    def on_local_change(self, keys: Iterable[str], now: float) -> None:
        """Compares ``keys`` again, after a change on this node."""
        for key in keys:
            self._evaluate(catalog_key(key), now)

    def assumed_in_sync(self, keys: Iterable[str]) -> set[str]:
        """Returns the keys that will not be sent because the catalog had them earlier, among ``keys`` and the checks of their services."""
        found = set(keys)
        for key in tuple(found):
            if isinstance(local := self._local_entry(key), Service):
                found.update(node_check_key(check.check_id) for check in self._state.checks_of(local.id))
        return {key for key in found if self._is_assumed(catalog_key(key))}

    def _is_assumed(self, key: str) -> bool:
        return self._in_catalog.get(key) is not None and key not in self._due_keys

    def verify(self, key: str, value: Value | None, now: float) -> None:
        """Marks an entry that was assumed to be in sync as due, unless it equals ``value``. That is what the catalog has now, or None if
        the entry is missing."""
        key = catalog_key(key)
        local = self._local_entry(key)
        if local is None or not self._is_assumed(key):
            return
        if isinstance(local, Service) and isinstance(value, Service) and local.enable_tag_override:
            # tags are ignored here; the full comparison decides whether the catalog's or the local ones win
            value = replace(value, tags=local.tags)
        if not isinstance(value, Service | Check) or not same(value, local):
            self._in_catalog[key] = None
            self._evaluate(key, now)

    def compare(self, values: Iterable[Value], now: float, *, is_unreadable: bool = False, hides: bool = False) -> None:
        """Compares everything. ``values`` are all entries of this node in the catalog.

        Unknown entries stay unknown until they are sent again, because a command without a result may still take effect later.
        ``is_unreadable`` means that the catalog cannot be read, and is treated as empty. ``hides`` means that it has further entries, which
        the agent's token may not read.
        """
        self._is_catalog_unreadable = is_unreadable
        unknown = dict.fromkeys(key for key, value in self._in_catalog.items() if value is None)
        if hides:  # a due removal must not be forgotten because its entry is hidden
            unknown |= dict.fromkeys(key for key in self._due_keys if key in self._in_catalog)
        self._in_catalog, services, member_index = {}, [], 0
        for value in values:
            match value:
                case Node():
                    self._in_catalog[NODE_ENTRY_KEY] = value
                case Service():
                    self._in_catalog[catalog_key(node_service_key(value.id))] = value
                    services.append(value)
                case Check() if value.check_id.lower() != SERF_HEALTH.lower():
                    self._in_catalog[catalog_key(node_check_key(value.check_id))] = value
                    self._state.adopt_status(value, now)
                case Check():
                    member_index = value.modify_index
                case _:
                    pass  # the topic of a node has no other values
        for service in services:
            self.tags.compare(service, member_index)
        unseen = self._state.services() if is_unreadable or hides else ()
        self._refused_failures.on_full_comparison(self._in_catalog, (catalog_key(node_service_key(each)) for each in unseen))
        self._order.on_full_comparison(self._in_catalog, unknown)
        self._in_catalog |= unknown
        self._evaluate_all(now)

    def _evaluate_all(self, now: float) -> None:
        keys = [NODE_ENTRY_KEY, *map(node_service_key, (*self._state.own_services(), *self._state.services()))]
        keys += map(node_check_key, self._state.checks())
        for key in dict.fromkeys((*map(catalog_key, keys), *self._in_catalog, *self._due_keys)):
            self._evaluate(key, now)

    def due(self, now: float) -> list[str]:
        """Returns the keys to send now: the node first, then services, then checks."""
        for key in [*takewhile(lambda key: self._output_due[key] <= now, self._output_due), *self._refusals.due(now)]:
            self._evaluate(key, now)
        return sorted(self._due_keys, key=lambda key: (key != NODE_ENTRY_KEY, not key.startswith("service")))

    def steps(self, keys: Iterable[str]) -> Iterator[SyncStep]:
        """Yields the commands for ``keys``, each built from the state at the moment when it is taken. Skips keys that are in sync by then
        or in flight. A service and its checks go in one command. Each key is preceded by those that it must follow, so that a failing
        instance never appears healthy between two writes (``write_order``). The caller must pass each step to ``done``, ``failed``,
        ``refused`` or ``release``."""
        for wanted in filter(self._is_unsent, keys):
            yield from self._steps_up_to(self._key_to_send(wanted))
            if self._is_unsent(wanted):  # its service did not carry it
                yield from self._steps_up_to(wanted)

    def _steps_up_to(self, last: str) -> Iterator[SyncStep]:
        """Yields the steps that must precede ``last``, and then its own. The depth-first search skips the keys on its path, which breaks
        the cycle if two services swap their checks."""
        path = {last: self._prerequisites(last)}
        while path:
            key, before = next(reversed(path.items()))
            unsent = map(self._key_to_send, filter(self._is_unsent, before))
            earlier = next((each for each in unsent if each not in path), None)
            if earlier is not None:
                path[earlier] = self._prerequisites(earlier)
                continue
            del path[key]
            if self._is_unsent(key):
                yield self._mark_in_flight(replace(self._step(key), after=frozenset(self._in_flight.intersection(before))))

    def _is_unsent(self, key: str) -> bool:
        return key in self._due_keys and key not in self._in_flight

    def is_ready(self, step: SyncStep) -> bool:
        """Whether the catalog has applied all steps that this step must follow."""
        return not any(key in self._in_catalog and self._in_catalog[key] is None for key in step.after)

    def removals_after_refusal(self, refused: SyncStep) -> Iterator[SyncStep]:
        """Yields steps that remove the instances which would stay healthy in the catalog, because it has refused their failed check. The
        caller must handle them like the results of ``steps``."""
        key, check = next(iter(refused.expected.items()))
        if not isinstance(check, Check) or key not in self._refused_failures or self._state.awaits_result(check):
            return
        for service_id in [check.service_id] if check.service_id else self._state.services():
            service = catalog_key(node_service_key(service_id))
            if self._refused_failures.may_be_in_catalog(service_id) and service not in self._in_flight:
                yield self._mark_in_flight(self._removal_of_service(service, service_id))

    def _mark_in_flight(self, step: SyncStep) -> SyncStep:
        self._in_flight.update(step.expected)
        self._state.mark_sent(*step.expected.values())
        self._in_catalog.update(dict.fromkeys(step.expected))
        return step

    def done(self, step: SyncStep, now: float, index: int = 0) -> None:
        """Records that the catalog has applied the step, at this index of the log."""
        self._in_flight.difference_update(step.expected)
        for key, value in step.expected.items():
            self._refusals.forget(key)
            self._unsynced_since.pop(key, None)
            self._refused_failures.written(key, value)
            self._order.written(key, value)
            if isinstance(value, Service):
                self.tags.delivered(value, index)
            if value is None:
                self._in_catalog.pop(key, None)
                self._tokens.pop(key, None)
            else:
                self._in_catalog[key] = value
            self._evaluate(key, now)

    def failed(self, step: SyncStep, now: float) -> None:
        """Records that the result of the step is unknown."""
        for key, value in step.expected.items():
            self._refused_failures.maybe_written(key, value)
            self._order.maybe_written(key, value)
        self.release(step, now)

    def release(self, step: SyncStep, now: float) -> None:
        """Records that the step is no longer in flight, although the catalog has not confirmed it."""
        self._in_flight.difference_update(step.expected)
        for key in step.expected:
            self._evaluate(key, now)

    def refused(self, step: SyncStep, now: float, jitter: float = 1.0, error: str = "") -> bool:
        """Records that the catalog refused the step. Returns False if this only repeats an earlier refusal of the same entry.

        The entries are sent again after they change, or after a pause. If the catalog may have an older state of a refused service, its
        checks stay due, because on their own they need fewer permissions.
        """
        is_new, service = False, step.command.service if isinstance(step.command, Registration) else None
        for key, value in step.expected.items():
            local = self._local_entry(key)
            if isinstance(value, Check):
                if service is not None and self._refused_failures.may_be_in_catalog(service.id):
                    continue
                self._refused_failures.refused(key, value)
            if local is value or (isinstance(local, Check) and local == value):
                is_new |= self._refusals.add(key, local, now, jitter, error)
        self.release(step, now)
        return is_new

    def permissions_changed(self, now: float) -> None:
        """Makes all refused entries due, because another token, or other permissions, may permit them."""
        for key in self._refusals.make_all_due():
            self._evaluate(key, now)

    def _evaluate(self, key: str, now: float) -> None:
        """Decides whether ``key`` is due, and updates the bookkeeping that depends on that."""
        local = self._local_entry(key)
        self._decide(key, local, now)
        self._order.update(key, local, self._in_catalog.get(key), now, is_due=key in self._due_keys)
        is_refused = key in self._refusals and self._refusals.is_paused(key, local, now) and not self._is_built_in(key)
        if is_refused or key in self._due_keys:
            self._unsynced_since.setdefault(key, now)
        else:
            self._unsynced_since.pop(key, None)
        if self._withholds_services != self._refused_failures.has_node_check:
            self._withholds_services = self._refused_failures.has_node_check
            self._evaluate_all(now)

    def _is_built_in(self, key: str) -> bool:
        return any(key == catalog_key(node_service_key(service_id)) for service_id in self._state.own_services())

    def _decide(self, key: str, local: Entry | None, now: float) -> None:
        """Decides whether to send ``key`` now, later (only the output differs), or not at all."""
        remote = self._in_catalog.get(key)
        self._due_keys.pop(key, None)
        if isinstance(local, Service | Check):
            self._note_token(key, local)
        kind, _, folded = key.partition(SEPARATOR)
        if kind == "service":
            self.tags.on_local_service(folded, local if isinstance(local, Service) else None)
        self._refused_failures.on_local_entry(key, local)
        is_of_service = isinstance(local, Service) or (isinstance(local, Check) and bool(local.service_id))
        if key in self._left_to_leader or self._refusals.is_paused(key, local, now) or (self._withholds_services and is_of_service):
            self._output_due.pop(key, None)  # a deadline in the past would wake the push again and again
            return
        # A check without a first result is critical only by default, so it is not sent.
        if self._is_catalog_unreadable and isinstance(local, Service | Check) and self._state.awaits_result(local):
            self._output_due.pop(key, None)
            self._refusals.forget(key)
            return  # the catalog may have a better status, and overwriting it would invalidate the sessions bound to the check
        if local is None:
            self._output_due.pop(key, None)
            if key in self._in_catalog and key not in _LEADER_KEYS and not self._may_return(remote):
                self._due_keys[key] = None
        elif remote is None or not same(remote, local):
            self._output_due.pop(key, None)
            self._due_keys[key] = None
        elif isinstance(local, Check) and isinstance(remote, Check) and local.output != remote.output:
            # The first output of a check is sent immediately; later changes of only the output are delayed.
            # Checks start as critical, so a check that never passes would otherwise show no reason for minutes.
            is_first = not remote.output or self._state.has_first_output(local.check_id)
            if is_first or self._output_due.setdefault(key, now + self._check_update_interval_s) <= now:
                self._due_keys[key] = None
        else:
            self._state.mark_sent(local)
            self._output_due.pop(key, None)

    def _may_return(self, remote: Entry | None) -> bool:
        """Whether a catalog entry must be kept because it may be defined again. That applies to a service from before the agent's start,
        and to its checks, while its source (such as Docker) has not listed its services yet."""
        if isinstance(remote, Check):
            remote = self._in_catalog.get(catalog_key(node_service_key(remote.service_id)))
        return isinstance(remote, Service) and self._state.may_be_defined(remote) and self._state.service(remote.id) is None

    def _note_token(self, key: str, local: Service | Check) -> None:
        if token := self._state.token(local):
            self._tokens[key] = token
        elif self._tokens:
            self._tokens.pop(key, None)

    def _key_to_send(self, key: str) -> str:
        """Returns ``key``. For a check whose service is also due, returns the key of the service, because the catalog refuses a check whose
        service it does not have."""
        local = self._local_entry(key)
        if isinstance(local, Check) and local.service_id and self._is_unsent(owner_of(local)):
            return owner_of(local)
        return key

    def _prerequisites(self, key: str) -> list[str]:
        """Returns the keys that must be written before ``key`` if they are due."""
        local = self._local_entry(key)
        if isinstance(local, Service):
            before = self._order.before_service()
            for check in self._state.checks_of(local.id):
                own = catalog_key(node_check_key(check.check_id))
                before += [own, *self._order.before_check(own, check)]  # the removal of its former service may be in flight
            return before
        before = self._order.before_check(key, local)
        return [owner_of(local), *before] if isinstance(local, Check) and local.service_id else before

    def _local_entry(self, key: str) -> Entry | None:
        return self._state.node if key == NODE_ENTRY_KEY else self._state.entry(key)

    def _step(self, key: str) -> SyncStep:
        node, local = self._state.node, self._local_entry(key)
        match local:
            case Node():
                return SyncStep(Registration(node), "node info", {key: node}, self._credentials.for_node())
            case Service():
                worst_first = sorted(self._carried_checks(local.id), key=lambda check: -check.status.severity)
                checks = list(_as_many_as_fit(worst_first, MAX_SYNC_BYTES - command_bytes(local)))
                command = Registration(node, skip_node_update=True, service=local, checks=tuple(map(_for_catalog, checks)))
                expected: dict[str, Entry | None] = {key: local, **{catalog_key(node_check_key(check.check_id)): check for check in checks}}
                is_alone = any(each in self._refusals for each in expected)
                return SyncStep(command, f"service '{local.id}'", expected, self._credentials_of(local), is_alone)
            case Check():
                command = Registration(node, skip_node_update=True, checks=(_for_catalog(local),))
                return SyncStep(
                    command, f"check '{local.check_id}'", {key: local}, self._credentials_of(local), is_alone=key in self._refusals
                )
            case _:
                pass  # it no longer exists on this node, so it is removed below
        kind, _, folded = key.partition(SEPARATOR)
        match self._in_catalog[key]:
            case Service(id=name) | Check(check_id=name):
                pass
            case _:
                name = folded
        if kind == "service":
            return self._removal_of_service(key, name)
        removal, credentials = Deregistration(node.name, check_id=name), self._credentials_to_remove_check(key)
        return SyncStep(removal, f"removal of check '{name}'", {key: None}, credentials, is_alone=key in self._refusals)

    def _removal_of_service(self, key: str, service_id: str) -> SyncStep:
        command = Deregistration(self._state.node.name, service_id=service_id)
        gone = {each: None for each in self._order.checks_of(service_id) if each not in self._in_flight}
        credentials = self._credentials.for_removal(self._tokens.get(key, ""))
        return SyncStep(command, f"removal of service '{service_id}'", {key: None, **gone}, credentials, is_alone=key in self._refusals)

    def _credentials_to_remove_check(self, key: str) -> Credentials:
        """Returns the tokens for removing a check. The service's token is added last: if a rule denies the service, the agent's token
        cannot remove a failing check."""
        credentials = self._credentials.for_removal(self._tokens.get(key, ""))
        remote = self._order.check_in_catalog(key)
        service = None if remote is None else self._state.service(remote.service_id)
        if service is None:
            return credentials
        return Credentials(tuple(dict.fromkeys((*credentials.secrets, self._credentials_of(service).secrets[0]))))

    def _token_of_service(self, check: Check) -> str | None:
        return self._tokens.get(catalog_key(node_service_key(check.service_id)))

    def _credentials_of(self, local: Service | Check) -> Credentials:
        # A maintenance check that was requested through another agent has no token, and uses that of its service.
        service = self._state.service(local.service_id) if isinstance(local, Check) and local.type == MAINTENANCE else None
        own, is_defined = self._state.token(local), self._state.is_defined(service or local)
        if isinstance(local, Check):
            return self._credentials.for_check(own, self._token_of_service(local) or "", is_defined=is_defined)
        return self._credentials.for_registration(own, is_defined=is_defined)

    def _carried_checks(self, service_id: str) -> Iterator[Check]:
        """Yields the checks to send with their service, also unchanged ones: another client may have removed the instance. A passing
        check goes in a command of its own if it has another token, or was refused on its own. A check that is not passing goes alone only
        if it has another token and the catalog still has it under another owner: the move needs the check's own token."""
        token = self._tokens.get(catalog_key(node_service_key(service_id)), "")
        for check in self._state.checks_of(service_id):
            key = catalog_key(node_check_key(check.check_id))
            is_paused = key in self._refusals and key not in self._due_keys
            has_other_token = self._tokens.get(key, "") != token
            if check.status is HealthStatus.PASSING:
                goes_alone = has_other_token or is_paused
            else:
                goes_alone = has_other_token and self._is_taken_over(key, check)
            if self._local_entry(key) is check and not goes_alone:
                yield check

    def _is_taken_over(self, key: str, check: Check) -> bool:
        """Whether the catalog has the check under another owner (a service or the node) that still exists."""
        remote = self._order.check_in_catalog(key)
        return remote is not None and owner_of(remote) != owner_of(check) and self._local_entry(owner_of(remote)) is not None


def _as_many_as_fit(checks: Iterable[Check], room: int) -> Iterator[Check]:
    """Yields the first checks that fit into ``room`` bytes. The others go in commands of their own."""
    for check in islice(checks, MAX_CHECKS_PER_COMMAND):
        room -= command_bytes(check)
        if room < 0:
            return
        yield check


def _for_catalog(check: Check) -> Check:
    """Returns the check as the catalog gets it. As in Consul, its definition stays on this node: no other node needs it, and its headers
    may be secret. The service's tags are left out too: the catalog has them from the service, and a copy in each of many checks would make
    the command too large."""
    return replace(check, definition=NO_DEFINITION, service_tags=())


def same(remote: Entry, local: Entry) -> bool:
    """Whether two entries are equal, apart from outputs of checks and indexes. A check has the tags of its service only if it is sent
    after them, and load balancers such as Fabio select checks by these tags."""
    match remote, local:
        case Node(), Node():
            return _compared_node_fields(remote) == _compared_node_fields(local)
        case Service(), Service():
            return replace(remote, create_index=0, modify_index=0) == replace(local, create_index=0, modify_index=0)
        case Check(), Check():
            return _compared_check_fields(remote) == _compared_check_fields(local)
        case _:
            pass  # one is missing, or of another type
    return False


def _compared_node_fields(node: Node) -> tuple[object, ...]:
    return node.name.lower(), node.id, node.address, dict(node.tagged_addresses), dict(node.meta), node.locality


def _compared_check_fields(check: Check) -> tuple[object, ...]:
    return check.status, check.name, check.notes, check.service_id, check.service_name, check.service_tags, check.type
