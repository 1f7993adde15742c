"""The catalog's tables with their derived indexes. Every change also records which topics it touches, so that watchers can be updated.

Names and IDs are compared in lower case ("folded"), as in Consul 1.8.7. Records keep their original spelling. Only ``set_node``,
``set_coordinate``, ``set_service`` and ``set_check`` change the catalog. Each keeps the derived indexes correct and can be rolled back. All
but ``set_coordinate`` record which entries of which topics they touch. Sessions, keys, queries and access control have tables with the same
properties. To *touch* an entry is to record in the ``Journal`` that it changed; the journal also records how to undo each change. A ``Key``
is a folded node name with a folded service or check ID.
"""

from collections.abc import Generator, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import islice
from operator import attrgetter

from msgspec import Struct
from msgspec.structs import replace
from sortedcontainers import SortedDict, SortedList

from rostra.catalog.store.access_tables import AccessTables
from rostra.catalog.store.effects import Effect, FailingChecks, note_check, note_node, note_service
from rostra.catalog.store.key_groups import KeyGroups
from rostra.catalog.store.key_history import KeyHistory
from rostra.catalog.store.key_store import KeyStore
from rostra.catalog.store.query_table import QueryTable
from rostra.catalog.store.session_table import SessionTable
from rostra.catalog.store.tables import Key, Table
from rostra.catalog.store.undo import Journal, Touched
from rostra.catalog.store.untracked import untracked
from rostra.catalog.store.usage import Usage
from rostra.catalog.store.virtual_index import VirtualIndex, needs_runner
from rostra.common.model.address_parsing import lan_addresses
from rostra.common.model.catalog import (
    CONSUL_SERVICE,
    LEADER_CHECKS,
    SERF_HEALTH,
    Check,
    HealthStatus,
    Node,
    Service,
    ServiceInstance,
    ServiceSummary,
)
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.topics import (
    ANY_CHECKS,
    NODE_ENTRY_KEY,
    NODES,
    SERVICES,
    SERVICES_WITH_INSTANCES,
    SESSIONS_TOPIC,
    Topic,
    TopicKind,
    check_key,
    instance_key,
    node_check_key,
    node_key,
    node_service_key,
)
from rostra.common.model.virtual_nodes import is_virtual

_SERF_HEALTH = SERF_HEALTH.lower()
_STATE_TOPICS = {status: Topic(TopicKind.CHECKS, status.value) for status in HealthStatus}


def fold(name: str) -> str:
    """Returns the form in which names and IDs are compared."""
    return name.lower()


class NameUse(Struct, gc=False):
    """The number of instances and the tags in use of one service name. Names that differ in case are counted separately."""

    instances: int = 0
    tags: dict[str, int] = {}
    """The number of instances with each tag."""

    def change(self, old_tags: set[str], new_tags: set[str]) -> bool:
        """Replaces the tags of one instance. Returns whether the tags in use changed."""
        changed = False
        for tag in old_tags - new_tags:
            self.tags[tag] -= 1
            if not self.tags[tag]:
                del self.tags[tag]
                changed = True
        for tag in new_tags - old_tags:
            changed |= tag not in self.tags
            self.tags[tag] = self.tags.get(tag, 0) + 1
        return changed


class Store:
    """Nodes by folded name, services and checks by folded node name and ID, sessions and queries by folded ID, keys, and access control."""

    def __init__(self) -> None:
        self._journal = Journal()
        self._touch = self._journal.touch
        self._is_loading = False
        self.nodes: Table[str, Node] = Table()
        self.services: Table[Key, Service] = Table()
        self.checks: Table[Key, Check] = Table()
        self.sessions = SessionTable(self._journal)
        self.keys = KeyStore(self._journal)
        self.history = KeyHistory()
        self.queries = QueryTable(self._journal)
        self.access = AccessTables(self._journal)
        self.virtual = VirtualIndex()
        """The index of virtual nodes, which hold the instances that were registered without an agent."""
        self.runner_checks: dict[Key, Check] = untracked({})
        """The checks that a health checker must actively run (unlike TTL checks), in no particular order."""
        self.faults = FailingChecks()
        """The number of checks that are not passing, for each service and node."""
        self.effects: list[Effect] = []
        """The changes since the last commit, as the web console shows them to users."""
        self.renamed: set[tuple[Topic, str]] = set()
        """The topics and keys of the entries whose node or service was renamed, which can change the tokens that may see them.
        ``Publications`` empties the set. It is not part of the replicated state."""
        self.usage = Usage()
        self.name_uses: SortedDict[str, NameUse] = SortedDict()
        """The instance count and tags of each service name, in its exact spelling."""
        self.coordinates: dict[str, Coordinate] = untracked({})
        """The coordinates of the nodes that have one, by exact name."""
        self.agents: dict[str, None] = untracked({})
        """The folded names of the nodes that have ``serfHealth``, in no particular order."""
        self.change_marker = object()
        """Replaced by a new object whenever a node, a service or a check changes, so that caches can detect a change."""
        self.agents_change_marker = object()
        """Replaced when a node, one of ``LEADER_CHECKS`` or the service of a server changes. Unlike a counter, it never equals the marker
        of another store."""
        self.addresses: KeyGroups[str] = KeyGroups()
        """The keys of the instances that have an IP address of their own, by ``canonical_address``."""
        self._node_of_id: dict[str, str] = untracked({})
        """The folded name of each node, by its folded UUID."""
        self._instances: KeyGroups[str] = KeyGroups()
        """The keys of the instances, by folded service name."""
        self._checks_of: KeyGroups[Key] = KeyGroups()
        """The keys of the checks, by the key of their service. A node's own checks are under an empty service ID."""
        self._checks_in: dict[HealthStatus, SortedList[Key]] = {status: SortedList() for status in HealthStatus}
        self._touched_services: dict[str, list[Service]] = {}
        """The services of the nodes whose own checks have changed in this command. They are touched once, not for each check."""

    # --- reading ---

    def node_with_id(self, node_id: str) -> Node | None:
        """Returns the node with that UUID, or None."""
        key = self._node_of_id.get(fold(node_id))
        return None if key is None else self.nodes.get(key)

    def node(self, key: str) -> Node | None:
        """Returns the node of that folded name as topics show it: without its coordinate, because each coordinate change would wake every
        watcher of nodes."""
        return without_coordinate(self.nodes.get(key))

    def services_on(self, node: str) -> list[Service]:
        """Returns the services on the node of that folded name, in order of ID."""
        return self.services.between((node, ""), (f"{node}\0", ""))

    def checks_on(self, node: str) -> list[Check]:
        """Returns the checks on the node of that folded name, including those of its services, in order of ID."""
        return self.checks.between((node, ""), (f"{node}\0", ""))

    def checks_of(self, node: str, service_id: str) -> list[Check]:
        """Returns the checks of that service, or of the node itself when the (folded) ID is empty, in order of ID."""
        return self.checks.all_of(self._checks_of.of((node, service_id)))

    def checks_in(self, status: HealthStatus) -> list[Check]:
        """Returns the checks in that state in order of node and ID."""
        return self.checks.all_of(self._checks_in[status])

    def checks_after(self, status: HealthStatus, key: Key, limit: int) -> list[tuple[Key, Check]]:
        """Returns at most ``limit`` checks in that state whose keys sort after ``key``, in order and with their keys."""
        keys = list(islice(self._checks_in[status].irange(key, inclusive=(False, True)), limit))
        return list(zip(keys, self.checks.all_of(keys), strict=True))

    def capture_checks(self, status: HealthStatus | None) -> Iterator[Check]:
        """Returns the checks that are in that state at the time of the call, in order of node and ID. None selects all states."""
        return map(self.checks.finder(is_frozen=True), self.checks.keys() if status is None else list(self._checks_in[status]))

    def check_keys(self, *, is_frozen: bool) -> Mapping[Key, Sequence[Key]]:
        """Returns the keys of the checks of each instance. The checks of a node itself are under an empty service ID. With ``is_frozen``,
        the result is a copy that later changes do not affect."""
        return self._checks_of.by_name(is_frozen=is_frozen)

    def count_instances(self, service: str) -> int:
        """Returns the number of instances of the service of that folded name."""
        return len(self._instances.of(service))

    def count_checks_in(self, status: HealthStatus) -> int:
        """Returns the number of checks in that state."""
        return len(self._checks_in[status])

    def has_instances(self, service: str) -> bool:
        """Whether a service of that folded name has instances."""
        return service in self._instances

    def instances(self, service: str) -> list[ServiceInstance]:
        """Returns the instances of the service of that folded name, in order of node and ID."""
        return [instance for key in self._instances.of(service) if (instance := self.instance(key)) is not None]

    def instance_keys(self, service: str) -> list[Key]:
        """Returns the keys of the instances of the service of that folded name, in order."""
        return list(self._instances.of(service))

    def instances_after(self, service: str, key: Key, limit: int) -> list[tuple[Key, ServiceInstance]]:
        """Returns at most ``limit`` instances of the service of that folded name whose keys sort after ``key``, in order and with their
        keys."""
        return [(each, found) for each in self._instances.after(service, key, limit) if (found := self.instance(each)) is not None]

    def services_named(self, name: str) -> Iterator[tuple[Key, Service, list[Check]]]:
        """Yields the instances of the service of that folded name with their keys and own checks, in order. The store may change
        meanwhile."""
        for key in self.instance_keys(name):
            service = self.services.get(key)
            if service is not None:
                yield key, service, self.checks.all_of(self._checks_of.of(key))

    def instance(self, key: Key) -> ServiceInstance | None:
        """Returns the instance with its node and every check that concerns it."""
        node, service = self.node(key[0]), self.services.get(key)
        if node is None or service is None:
            return None
        checks = self.checks.all_of((*self._checks_of.of((key[0], "")), *self._checks_of.of(key)))
        return ServiceInstance(node, service, tuple(checks))

    def summary(self, name: str) -> ServiceSummary | None:
        """Returns the summary of the service name in this exact spelling."""
        use = self.name_uses.get(name)
        return None if use is None else ServiceSummary(name, tuple(sorted(use.tags)), use.instances)

    def summaries(self) -> list[ServiceSummary]:
        """Returns the summaries of all service names, in order."""
        return list(self.capture_summaries())

    def capture_summaries(self) -> Iterator[ServiceSummary]:
        """Returns the summaries as of this call. Each is built lazily."""
        names = list(self.name_uses)
        uses = list(map(self.name_uses.__getitem__, names))
        tags, counts = list(map(tuple, map(attrgetter("tags"), uses))), list(map(attrgetter("instances"), uses))
        return map(ServiceSummary, names, map(tuple, map(sorted, tags)), counts, strict=True)

    # --- changing ---

    @contextmanager
    def loading(self) -> Generator[None]:
        """Commits the changes of the ``with`` block without recording most of their topics and effects. Only for a store without
        watchers."""
        self._is_loading = True
        try:
            yield
        finally:
            self._is_loading = False
        self.commit()

    def set_node(self, key: str, node: Node | None) -> None:
        """Stores a node under its folded name. None removes the node; its services must be removed before."""
        old = self.nodes.get(key)
        self._journal.undo_with(partial(self.set_node, key, old))
        self._touched_services.pop(key, None)
        if old is not None and old.id and self._node_of_id.get(fold(old.id)) == key:
            del self._node_of_id[fold(old.id)]
        if node is not None and node.id:
            self._node_of_id[fold(node.id)] = key
        services = self.services_on(key)
        assert node is not None or not services, "services go before their node"
        if old is None or node is None:
            note_node(self.effects, old, node)
        if node is None:
            # Marks the sessions of this node as invalid.
            self.sessions.invalidate_bound((key, ""))
        self._touch(NODES, node_key(key))
        self._touch(Topic(TopicKind.NODE, key), NODE_ENTRY_KEY)
        for each in (old, node):
            if each is not None:
                for service in services:
                    self._touch(Topic(TopicKind.SERVICE, fold(service.name)), instance_key(each.name, service.id))
        if old is not None and node is not None and old.name != node.name:  # permissions depend on the spelling
            self._note_rename(key, self.checks_on(key))
            for session in self.sessions.on(key):
                topics = (SESSIONS_TOPIC, Topic(TopicKind.NODE_SESSIONS, key), Topic(TopicKind.SESSION, session.id))
                self.renamed.update((topic, session.id) for topic in topics)
            self.renamed.update((Topic(TopicKind.NODE, key), node_service_key(service.id)) for service in services)
            for service in services:
                self._change_addresses((key, fold(service.id)), service, service, is_renamed=True)
        if node is not None:
            untracked(node.meta)
            untracked(node.tagged_addresses)
        self._store_node(key, old, node)
        if key in self.virtual.nodes:
            self.virtual.remove_node(key)
        if is_virtual(node):
            self.virtual.add_node(key, len(services), self.checks_on(key))
        for service in services if is_virtual(old) != is_virtual(node) else ():
            self._update_virtual_instance((key, fold(service.id)))
        self.change_marker = self.agents_change_marker = object()

    def set_coordinate(self, key: str, coordinate: Coordinate | None) -> None:
        """Sets the coordinate of an existing node. No topic shows coordinates."""
        node = self.nodes.get(key)
        assert node is not None, "a coordinate needs its node"
        self._journal.undo_with(partial(self.set_coordinate, key, node.coordinate))
        self._store_node(key, node, replace(node, coordinate=coordinate))

    def set_service(self, key: Key, service: Service | None) -> None:
        """Stores a service on an existing node. None removes the service; its checks must be removed before."""
        old = self.services.get(key)
        self._journal.undo_with(partial(self.set_service, key, old))
        self._touched_services.pop(key[0], None)
        node = self.nodes.get(key[0])
        assert node is not None, "a service needs its node"
        keeps_name = old is not None and service is not None and (old.name, old.id) == (service.name, service.id)
        for each in (service,) if keeps_name else (old, service):
            if each is not None and not self._is_loading:
                self._touch(Topic(TopicKind.NODE, key[0]), node_service_key(each.id))
                self._touch(Topic(TopicKind.SERVICE, fold(each.name)), instance_key(node.name, each.id))
                self._touch(SERVICES_WITH_INSTANCES, each.name)
        self._change_name_use(old, service)
        self.usage.change(old, service)
        if old is not None and service is not None and old.name != service.name:
            self._note_rename(key[0], self.checks_of(*key))
        self._change_addresses(key, old, service, is_renamed=not keeps_name)
        before, after = None if old is None else fold(old.name), None if service is None else fold(service.name)
        if not self._is_loading and (old is None or service is None or old.name != service.name):
            note_service(self.effects, self.faults, node, key, old, service)
        if before != after:
            self._instances.move(key, before, after)
        if service is not None:
            untracked(service.meta)
            untracked(service.tagged_addresses)
        self.services.set(key, service)
        self.change_marker = object()
        if key[0] in self.virtual.nodes:
            self.virtual.count_instances(key[0], (service is not None) - (old is not None))
            self._update_virtual_instance(key)
        if key[1] == CONSUL_SERVICE:
            self.agents_change_marker = object()

    def set_check(self, key: Key, check: Check | None) -> None:
        """Stores a check of an existing node or service. None removes the check."""
        old = self.checks.get(key)
        self._journal.undo_with(partial(self.set_check, key, old))
        if check is None or check.status is HealthStatus.CRITICAL:
            # Marks the sessions that depend on this check as invalid.
            self.sessions.invalidate_bound(key)
        before = None if old is None else (key[0], fold(old.service_id))
        after = None if check is None else (key[0], fold(check.service_id))
        if after is not None:
            self._touch_check(after, old if before == after else None, check)
        if before != after:
            if before is not None:
                self._touch_check(before, old, None)
            self._checks_of.move(key, before, after)
        if old is None or check is None or old.status is not check.status:
            if old is not None:
                self._checks_in[old.status].remove(key)
            if check is not None:
                self._checks_in[check.status].add(key)
        if check is not None:
            untracked(check.definition.header)
        self.checks.set(key, check)
        self.change_marker = object()
        if key[0] in self.virtual.nodes:
            self.virtual.change_check(key, old, check)
            for owner in filter(None, {before, after}):
                self._update_virtual_instance(owner)
        self.runner_checks.pop(key, None)
        if check is not None and needs_runner(check):
            self.runner_checks[key] = check
        if key[1] in LEADER_CHECKS:
            self.agents_change_marker = object()
        if key[1] == _SERF_HEALTH:
            if check is None:
                self.agents.pop(key[0], None)
            else:
                self.agents[key[0]] = None

    def commit(self) -> Touched:
        """Makes all changes since the last commit permanent, and returns the topics that they touched.

        This also clears ``effects`` and the changes of keys. A caller that needs them must first read ``effects`` and call
        ``KeyStore.commit``.
        """
        self.keys.forget_changes()
        self._touched_services.clear()
        if self.effects:
            self.effects = []
        return self._journal.commit()

    def rollback(self) -> None:
        """Undoes all changes since the last commit."""
        self._journal.rollback()
        self.effects = []
        self._touched_services.clear()
        self.keys.forget_changes()
        self.sessions.take_invalidated()

    # --- internal ---

    def _note_rename(self, node: str, checks: Sequence[Check]) -> None:
        """Adds the topic entries of these checks to ``renamed``."""
        for check in checks:
            self.renamed.add((Topic(TopicKind.NODE, node), node_check_key(check.check_id)))
            self.renamed.update((topic, check_key(check.node, check.check_id)) for topic in (ANY_CHECKS, _STATE_TOPICS[check.status]))

    def _update_virtual_instance(self, key: Key) -> None:
        self.virtual.classify(key, self.services.get(key) if key[0] in self.virtual.nodes else None, self.checks_of(*key))

    def _store_node(self, key: str, old: Node | None, node: Node | None) -> None:
        self.nodes.set(key, node)
        if old is not None and old.coordinate is not None:
            del self.coordinates[old.name]
        if node is not None and node.coordinate is not None:
            self.coordinates[node.name] = node.coordinate

    def _touch_check(self, owner: Key, old: Check | None, new: Check | None) -> None:
        """Records the topics that a change of a check touches, and its effect.

        ``old`` and ``new`` both belong to ``owner``: a service, or the node if the service ID is empty.
        """
        node = self.nodes.get(owner[0])
        assert node is not None, "a check needs its node"
        is_fault = (old is not None and old.status is not HealthStatus.PASSING) or (
            new is not None and new.status is not HealthStatus.PASSING
        )
        if self._is_loading and not is_fault:
            return
        for check in (old, new):
            if check is not None:
                entry = check_key(check.node, check.check_id)
                self._touch(Topic(TopicKind.NODE, owner[0]), node_check_key(check.check_id))
                self._touch(ANY_CHECKS, entry)
                self._touch(_STATE_TOPICS[check.status], entry)
        services = None if owner[1] else self._touched_services.get(owner[0])
        if services is None:
            if owner[1]:
                services = [service] if (service := self.services.get(owner)) is not None else []
            else:
                services = self._touched_services[owner[0]] = self.services_on(owner[0])
            for each in services:
                self._touch(Topic(TopicKind.SERVICE, fold(each.name)), instance_key(node.name, each.id))
        if is_fault:
            note_check(self.effects, self.faults, node, owner, old, new, services)

    def _change_addresses(self, key: Key, old: Service | None, new: Service | None, *, is_renamed: bool) -> None:
        """Updates an instance in the address index. Touches the topics of the addresses that it gains or loses, or after a rename, of
        all."""
        before = lan_addresses(old) if old is not None and (old.address or old.tagged_addresses) else frozenset()
        after = lan_addresses(new) if new is not None and (new.address or new.tagged_addresses) else frozenset()
        for address in before | after if is_renamed else before ^ after:
            self.addresses.move(key, address if address in before else None, address if address in after else None)
            self._touch(Topic(TopicKind.ADDRESS, address), instance_key(*key))

    def _change_name_use(self, old: Service | None, new: Service | None) -> None:
        if old is not None and new is not None and old.name == new.name:
            if old.tags != new.tags and self.name_uses[old.name].change(set(old.tags), set(new.tags)):
                self._touch(SERVICES, old.name)
            return
        if old is not None:
            use = self.name_uses[old.name]
            use.change(set(old.tags), set())
            use.instances -= 1
            if not use.instances:
                del self.name_uses[old.name]
            self._touch(SERVICES, old.name)
        if new is not None:
            use = self.name_uses.setdefault(new.name, NameUse(tags=untracked({})))
            use.change(set(), set(new.tags))
            use.instances += 1
            self._touch(SERVICES, new.name)


def without_coordinate(node: Node | None) -> Node | None:
    """Returns the node without its coordinate, or the same object if it has none."""
    return node if node is None or node.coordinate is None else replace(node, coordinate=None)
