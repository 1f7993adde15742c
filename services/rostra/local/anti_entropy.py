"""Compares this node's services and checks with the catalog, and plans the commands that bring the catalog in sync. Does no I/O.

As in https://developer.hashicorp.com/consul/docs/architecture/anti-entropy, a change is sent immediately, and everything is compared at
long intervals. This module remembers what the catalog is known to have. While a command is in flight, and after it failed, the catalog's
entry is *unknown*; it is then always sent again, so that a change of leader loses nothing.

An *entry* is the node, a service or a check. Each has a *key*, as in the catalog's topic ``node:NAME``, folded to lower case as the catalog
compares them. A key is *due* if it must be sent now.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import islice, takewhile
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.agent_api.rules import MAX_SYNC_BYTES, command_bytes
from rostra.common.model.catalog import NO_DEFINITION, SERF_HEALTH, Check, Deregistration, HealthStatus, Node, Registration, Service
from rostra.common.model.refused_entry import RefusedEntry
from rostra.common.model.topics import NODE_ENTRY_KEY, SEPARATOR, Value, node_check_key, node_service_key
from rostra.local.core import MAINTENANCE, LocalState
from rostra.local.credentials import CredentialRules, Credentials, OwnTokens
from rostra.local.refusals import HiddenFailures, Refusals, described
from rostra.local.spellings import catalog_key
from rostra.local.tags.overrides import TagOverrides
from rostra.local.write_order import WriteOrder, owner_of

MAX_CHECKS_PER_COMMAND: Final = 32
"""Maximum number of checks that one command carries together with their service."""
_SERF_HEALTH_KEY: Final = catalog_key(node_check_key(SERF_HEALTH))
"""The leader maintains this check. An agent never removes it, even if it has had a check of its own with this ID."""

Entry = Node | Service | Check


class Step(Struct, frozen=True):
    """One command to send to the catalog."""

    command: Registration | Deregistration
    action: str
    """Describes the command in the agent log."""
    leaves: Mapping[str, Entry | None]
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
        self._state = state
        self._credentials = CredentialRules(tokens)
        self._check_update_interval_s = check_update_interval_s
        self._left_to_leader = {catalog_key(node_service_key(each)) for each in state.own_services() if tokens is not None}
        """With access control, only the leader registers the built-in services: an agent's token needs no permission on them."""
        self._there: dict[str, Entry | None] = {}
        """The catalog's entries by key. The value is None if the entry is unknown."""
        self._is_blind = True
        """Whether ``_there`` is only assumed, because the catalog was not read."""
        self._differing: dict[str, None] = {}
        """The keys that must be sent now, as an ordered set."""
        self._unsynced_since: dict[str, float] = {}
        """Since when each key has been due or refused without a successful write, the oldest first."""
        self._under_way: set[str] = set()
        """Keys of the steps in flight."""
        self._refusals = Refusals()
        self._hidden = HiddenFailures()
        self._order = WriteOrder()
        self._holds_services = False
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
        return bool(self._differing)

    def refusals(self) -> Iterator[RefusedEntry]:
        """Yields the refused registrations. A refused service stands for its checks too."""
        for key, error in self._refusals.errors().items():
            here = self._here(key)
            is_covered = isinstance(here, Check) and catalog_key(node_service_key(here.service_id)) in self._refusals
            if here is not None and not is_covered and not self._is_built_in(key):
                yield described(self._state, here, error)

    def has_service(self, service_id: str) -> bool:
        """Whether the catalog is known to have the service."""
        return self._there.get(catalog_key(node_service_key(service_id))) is not None

    def differing(self, keys: Iterable[str]) -> set[str]:
        """Returns those of ``keys`` that the catalog does not have yet, folded to lower case."""
        return {key for key in map(catalog_key, keys) if key in self._differing}

    def note(self, keys: Iterable[str], now: float) -> None:
        """Compares ``keys`` again, after a change on this node."""
        for key in keys:
            self._judge(catalog_key(key), now)

    def assumed(self, keys: Iterable[str]) -> set[str]:
        """Returns the keys that will not be sent because the catalog had them earlier, among ``keys`` and the checks of their services."""
        found = set(keys)
        for key in tuple(found):
            if isinstance(here := self._here(key), Service):
                found.update(node_check_key(check.check_id) for check in self._state.checks_of(here.id))
        return {key for key in found if self._is_assumed(catalog_key(key))}

    def _is_assumed(self, key: str) -> bool:
        return self._there.get(key) is not None and key not in self._differing

    def verify(self, key: str, value: Value | None, now: float) -> None:
        """Marks an entry that was assumed to be in sync as due, unless it equals ``value``. That is what the catalog has now, or None if
        the entry is missing."""
        key = catalog_key(key)
        here = self._here(key)
        if here is None or not self._is_assumed(key):
            return
        if isinstance(here, Service) and isinstance(value, Service) and here.enable_tag_override:
            value = replace(value, tags=here.tags)  # ``compare`` decides whose tags count
        if not isinstance(value, Service | Check) or not same(value, here):
            self._there[key] = None
            self._judge(key, now)

    def compare(self, values: Iterable[Value], now: float, *, is_blind: bool = False, hides: bool = False) -> None:
        """Compares everything. ``values`` are all entries of this node in the catalog.

        Unknown entries stay unknown until they are sent again, because a command without a result may still take effect later. ``is_blind``
        means that the catalog cannot be read, and is treated as empty. ``hides`` means that it has further entries, which the agent's token
        may not read.
        """
        self._is_blind = is_blind
        unknown = dict.fromkeys(key for key, value in self._there.items() if value is None)
        if hides:  # a due removal must not be forgotten because its entry is hidden
            unknown |= dict.fromkeys(key for key in self._differing if key in self._there)
        self._there, services, member_index = {}, [], 0
        for value in values:
            match value:
                case Node():
                    self._there[NODE_ENTRY_KEY] = value
                case Service():
                    self._there[catalog_key(node_service_key(value.id))] = value
                    services.append(value)
                case Check() if value.check_id.lower() != SERF_HEALTH.lower():
                    self._there[catalog_key(node_check_key(value.check_id))] = value
                    self._state.adopt_status(value, now)
                case Check():
                    member_index = value.modify_index
                case _:
                    pass  # the topic of a node has no other values
        for service in services:
            self.tags.compare(service, member_index)
        unseen = self._state.services() if is_blind or hides else ()
        self._hidden.compared(self._there, (catalog_key(node_service_key(each)) for each in unseen))
        self._order.compared(self._there, unknown)
        self._there |= unknown
        self._judge_all(now)

    def _judge_all(self, now: float) -> None:
        keys = [NODE_ENTRY_KEY, *map(node_service_key, (*self._state.own_services(), *self._state.services()))]
        keys += map(node_check_key, self._state.checks())
        for key in dict.fromkeys((*map(catalog_key, keys), *self._there, *self._differing)):
            self._judge(key, now)

    def due(self, now: float) -> list[str]:
        """Returns the keys to send now: the node first, then services, then checks."""
        for key in [*takewhile(lambda key: self._output_due[key] <= now, self._output_due), *self._refusals.due(now)]:
            self._judge(key, now)
        return sorted(self._differing, key=lambda key: (key != NODE_ENTRY_KEY, not key.startswith("service")))

    def steps(self, keys: Iterable[str]) -> Iterator[Step]:
        """Yields the commands for ``keys``, each built from the state at the moment when it is taken. Skips keys that are in sync by then
        or in flight. A service and its checks go in one command. Each key is preceded by those that it must follow (``write_order``). The
        caller must pass each step to ``done``, ``failed``, ``refused`` or ``release``."""
        for wanted in filter(self._is_unsent, keys):
            yield from self._steps_up_to(self._carrier(wanted))
            if self._is_unsent(wanted):  # its service did not carry it
                yield from self._steps_up_to(wanted)

    def _steps_up_to(self, last: str) -> Iterator[Step]:
        """Yields the steps that must precede ``last``, and then its own. The depth-first search skips the keys on its path, which breaks
        the cycle if two services swap their checks."""
        path = {last: self._before(last)}
        while path:
            key, before = next(reversed(path.items()))
            unsent = map(self._carrier, filter(self._is_unsent, before))
            earlier = next((each for each in unsent if each not in path), None)
            if earlier is not None:
                path[earlier] = self._before(earlier)
                continue
            del path[key]
            if self._is_unsent(key):
                yield self._mark_in_flight(replace(self._step(key), after=frozenset(self._under_way.intersection(before))))

    def _is_unsent(self, key: str) -> bool:
        return key in self._differing and key not in self._under_way

    def is_ready(self, step: Step) -> bool:
        """Whether the catalog has applied all steps that this step must follow."""
        return not any(key in self._there and self._there[key] is None for key in step.after)

    def withdrawals(self, refused: Step) -> Iterator[Step]:
        """Yields steps that remove the instances which would stay healthy in the catalog, because it has refused their failed check. The
        caller must handle them like the results of ``steps``."""
        key, check = next(iter(refused.leaves.items()))
        if not isinstance(check, Check) or key not in self._hidden or self._state.awaits_result(check):
            return
        for service_id in [check.service_id] if check.service_id else self._state.services():
            service = catalog_key(node_service_key(service_id))
            if self._hidden.may_show(service_id) and service not in self._under_way:
                yield self._mark_in_flight(self._removal_of_service(service, service_id))

    def _mark_in_flight(self, step: Step) -> Step:
        self._under_way.update(step.leaves)
        self._state.note_sent(*step.leaves.values())
        self._there.update(dict.fromkeys(step.leaves))
        return step

    def done(self, step: Step, now: float, index: int = 0) -> None:
        """Records that the catalog has applied the step, at this index of the log."""
        self._under_way.difference_update(step.leaves)
        for key, value in step.leaves.items():
            self._refusals.forget(key)
            self._unsynced_since.pop(key, None)
            self._hidden.written(key, value)
            self._order.written(key, value)
            if isinstance(value, Service):
                self.tags.delivered(value, index)
            if value is None:
                self._there.pop(key, None)
                self._tokens.pop(key, None)
            else:
                self._there[key] = value
            self._judge(key, now)

    def failed(self, step: Step, now: float) -> None:
        """Records that the result of the step is unknown."""
        for key, value in step.leaves.items():
            self._hidden.maybe_written(key, value)
            self._order.maybe_written(key, value)
        self.release(step, now)

    def release(self, step: Step, now: float) -> None:
        """Records that the step is no longer in flight, although the catalog has not confirmed it."""
        self._under_way.difference_update(step.leaves)
        for key in step.leaves:
            self._judge(key, now)

    def refused(self, step: Step, now: float, jitter: float = 1.0, error: str = "") -> bool:
        """Records that the catalog refused the step. Returns False if this only repeats an earlier refusal of the same entry.

        The entries are sent again after they change, or after a pause. If the catalog may have an older state of a refused service, its
        checks stay due, because on their own they need fewer permissions.
        """
        is_news, service = False, step.command.service if isinstance(step.command, Registration) else None
        for key, value in step.leaves.items():
            here = self._here(key)
            if isinstance(value, Check):
                if service is not None and self._hidden.may_show(service.id):
                    continue
                self._hidden.refused(key, value)
            if here is value or (isinstance(here, Check) and here == value):
                is_news |= self._refusals.add(key, here, now, jitter, error)
        self.release(step, now)
        return is_news

    def permissions_changed(self, now: float) -> None:
        """Makes all refused entries due, because another token, or other permissions, may permit them."""
        for key in self._refusals.end_pauses():
            self._judge(key, now)

    def _judge(self, key: str, now: float) -> None:
        """Decides whether ``key`` is due, and updates the bookkeeping that depends on that."""
        here = self._here(key)
        self._decide(key, here, now)
        self._order.follow(key, here, self._there.get(key), now, is_due=key in self._differing)
        is_refused = key in self._refusals and self._refusals.holds(key, here, now) and not self._is_built_in(key)
        if is_refused or key in self._differing:
            self._unsynced_since.setdefault(key, now)
        else:
            self._unsynced_since.pop(key, None)
        if self._holds_services != self._hidden.concern_node:
            self._holds_services = self._hidden.concern_node
            self._judge_all(now)

    def _is_built_in(self, key: str) -> bool:
        return any(key == catalog_key(node_service_key(service_id)) for service_id in self._state.own_services())

    def _decide(self, key: str, here: Entry | None, now: float) -> None:
        """Decides whether to send ``key`` now, later (only the output differs), or not at all."""
        there = self._there.get(key)
        self._differing.pop(key, None)
        if isinstance(here, Service | Check):
            self._note_token(key, here)
        kind, _, folded = key.partition(SEPARATOR)
        if kind == "service":
            self.tags.follow(folded, here if isinstance(here, Service) else None)
        self._hidden.follow(key, here)
        is_of_service = isinstance(here, Service) or (isinstance(here, Check) and bool(here.service_id))
        if key in self._left_to_leader or self._refusals.holds(key, here, now) or (self._holds_services and is_of_service):
            self._output_due.pop(key, None)  # a deadline in the past would wake the push again and again
            return
        if self._is_blind and isinstance(here, Service | Check) and self._state.awaits_result(here):
            self._output_due.pop(key, None)
            self._refusals.forget(key)
            return  # the catalog may have a better status than critical, and sessions that depend on it
        if here is None:
            self._output_due.pop(key, None)
            if key in self._there and key != _SERF_HEALTH_KEY and not self._may_return(there):
                self._differing[key] = None
        elif there is None or not same(there, here):
            self._output_due.pop(key, None)
            self._differing[key] = None
        elif isinstance(here, Check) and isinstance(there, Check) and here.output != there.output:
            is_first = not there.output or self._state.has_first_output(here.check_id)
            if is_first or self._output_due.setdefault(key, now + self._check_update_interval_s) <= now:
                self._differing[key] = None
        else:
            self._state.note_sent(here)
            self._output_due.pop(key, None)

    def _may_return(self, there: Entry | None) -> bool:
        """Whether the entry is a service, or a check of one, from before the agent's start whose source (such as Docker) has not listed its
        services yet."""
        if isinstance(there, Check):
            there = self._there.get(catalog_key(node_service_key(there.service_id)))
        return isinstance(there, Service) and self._state.may_be_defined(there) and self._state.service(there.id) is None

    def _note_token(self, key: str, here: Service | Check) -> None:
        if token := self._state.token(here):
            self._tokens[key] = token
        elif self._tokens:
            self._tokens.pop(key, None)

    def _carrier(self, key: str) -> str:
        """Returns ``key``. For a check whose service is also due, returns the key of the service, because the catalog refuses a check whose
        service it does not have."""
        here = self._here(key)
        if isinstance(here, Check) and here.service_id and self._is_unsent(owner_of(here)):
            return owner_of(here)
        return key

    def _before(self, key: str) -> list[str]:
        """Returns the keys that must be written before ``key`` if they are due."""
        here = self._here(key)
        if isinstance(here, Service):
            before = self._order.before_service()
            for check in self._state.checks_of(here.id):
                own = catalog_key(node_check_key(check.check_id))
                before += [own, *self._order.before_check(own, check)]  # the removal of its former service may be in flight
            return before
        before = self._order.before_check(key, here)
        return [owner_of(here), *before] if isinstance(here, Check) and here.service_id else before

    def _here(self, key: str) -> Entry | None:
        return self._state.node if key == NODE_ENTRY_KEY else self._state.entry(key)

    def _step(self, key: str) -> Step:
        node, here = self._state.node, self._here(key)
        match here:
            case Node():
                return Step(Registration(node), "node info", {key: node}, self._credentials.for_node())
            case Service():
                worst_first = sorted(self._carried_checks(here.id), key=lambda check: -check.status.severity)
                checks = list(_as_many_as_fit(worst_first, MAX_SYNC_BYTES - command_bytes(here)))
                command = Registration(node, skip_node_update=True, service=here, checks=tuple(map(_for_catalog, checks)))
                leaves: dict[str, Entry | None] = {key: here, **{catalog_key(node_check_key(check.check_id)): check for check in checks}}
                is_alone = any(each in self._refusals for each in leaves)
                return Step(command, f"service '{here.id}'", leaves, self._credentials_of(here), is_alone)
            case Check():
                command = Registration(node, skip_node_update=True, checks=(_for_catalog(here),))
                return Step(command, f"check '{here.check_id}'", {key: here}, self._credentials_of(here), is_alone=key in self._refusals)
            case _:
                pass  # it no longer exists on this node, so it is removed below
        kind, _, folded = key.partition(SEPARATOR)
        match self._there[key]:
            case Service(id=name) | Check(check_id=name):
                pass
            case _:
                name = folded
        if kind == "service":
            return self._removal_of_service(key, name)
        removal, credentials = Deregistration(node.name, check_id=name), self._credentials_to_remove_check(key)
        return Step(removal, f"removal of check '{name}'", {key: None}, credentials, is_alone=key in self._refusals)

    def _removal_of_service(self, key: str, service_id: str) -> Step:
        command = Deregistration(self._state.node.name, service_id=service_id)
        gone = {each: None for each in self._order.checks_of(service_id) if each not in self._under_way}
        credentials = self._credentials.for_removal(self._tokens.get(key, ""))
        return Step(command, f"removal of service '{service_id}'", {key: None, **gone}, credentials, is_alone=key in self._refusals)

    def _credentials_to_remove_check(self, key: str) -> Credentials:
        """Returns the tokens for removing a check. The service's token is added last: if a rule denies the service, the agent's token
        cannot remove a failing check."""
        credentials = self._credentials.for_removal(self._tokens.get(key, ""))
        there = self._order.check_there(key)
        service = None if there is None else self._state.service(there.service_id)
        if service is None:
            return credentials
        return Credentials(tuple(dict.fromkeys((*credentials.secrets, self._credentials_of(service).secrets[0]))))

    def _token_of_service(self, check: Check) -> str | None:
        return self._tokens.get(catalog_key(node_service_key(check.service_id)))

    def _credentials_of(self, here: Service | Check) -> Credentials:
        # A maintenance check that was requested through another agent has no token, and uses that of its service.
        service = self._state.service(here.service_id) if isinstance(here, Check) and here.type == MAINTENANCE else None
        own, is_defined = self._state.token(here), self._state.is_defined(service or here)
        if isinstance(here, Check):
            return self._credentials.for_check(own, self._token_of_service(here) or "", is_defined=is_defined)
        return self._credentials.for_registration(own, is_defined=is_defined)

    def _carried_checks(self, service_id: str) -> Iterator[Check]:
        """Yields the checks to send with their service, also unchanged ones: another client may have removed the instance. A passing
        check goes in a command of its own if it has another token, or was refused on its own. So does one that needs its own token
        to leave its former owner."""
        token = self._tokens.get(catalog_key(node_service_key(service_id)), "")
        for check in self._state.checks_of(service_id):
            key = catalog_key(node_check_key(check.check_id))
            is_paused = key in self._refusals and key not in self._differing
            has_other_token = self._tokens.get(key, "") != token
            if check.status is HealthStatus.PASSING:
                goes_alone = has_other_token or is_paused
            else:
                goes_alone = has_other_token and self._is_taken_over(key, check)
            if self._here(key) is check and not goes_alone:
                yield check

    def _is_taken_over(self, key: str, check: Check) -> bool:
        """Whether the catalog has the check under another owner (a service or the node) that still exists."""
        there = self._order.check_there(key)
        return there is not None and owner_of(there) != owner_of(check) and self._here(owner_of(there)) is not None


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


def same(there: Entry, here: Entry) -> bool:
    """Whether two entries are equal, apart from outputs of checks and indexes. A check has the tags of its service only if it is sent
    after them, and load balancers such as Fabio select checks by these tags."""
    match there, here:
        case Node(), Node():
            return _node_facts(there) == _node_facts(here)
        case Service(), Service():
            return replace(there, create_index=0, modify_index=0) == replace(here, create_index=0, modify_index=0)
        case Check(), Check():
            return _check_facts(there) == _check_facts(here)
        case _:
            pass  # one is missing, or of another type
    return False


def _node_facts(node: Node) -> tuple[object, ...]:
    return node.name.lower(), node.id, node.address, dict(node.tagged_addresses), dict(node.meta), node.locality


def _check_facts(check: Check) -> tuple[object, ...]:
    return check.status, check.name, check.notes, check.service_id, check.service_name, check.service_tags, check.type
