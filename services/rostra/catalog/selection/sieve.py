"""Filters a page of records by the caller's permissions, then by the request's conditions, then by its filter expression. Pure.

The permissions come first; otherwise a filter could reveal the contents of hidden records, or masked credentials.
"""

from collections.abc import Callable, Iterable
from functools import partial

from msgspec.structs import replace

from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.visibility import as_seen, sees_check, sees_node, sees_service
from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.filters import Predicate
from rostra.common.model.catalog import Check, Node, ServiceInstance, ServiceSummary
from rostra.common.model.check_credentials import masked
from rostra.common.model.conditions import Conditions
from rostra.common.model.wan_addresses import wan_instance, wan_node


class Sieve:
    """The filters of one read. ``caller`` is None if everything is visible. Each method returns the records of a page that pass."""

    def __init__(self, caller: Caller | None, conditions: Conditions, match: Predicate | None, *, wan_addresses: bool = False) -> None:
        self._caller = caller
        self._conditions = conditions
        self._match = match
        self._wan_addresses = wan_addresses
        self.hides = False
        """Whether a page had a record that the caller may not see."""

    def nodes(self, page: list[Node]) -> list[Node]:
        page = self.visible_nodes(page)
        if self._conditions:
            page = [*filter(self._conditions.admits_node, page)]
        return self._matching([*map(wan_node, page)] if self._wan_addresses else page)

    def visible_nodes(self, page: list[Node]) -> list[Node]:
        """Applies only the permissions."""
        return self._visible(page, lambda caller, node: sees_node(caller, node.name))

    def note_hidden(self, resource: Resource, names: Iterable[str]) -> None:
        """Sets ``hides`` if the caller may not see one of these nodes or services. Consumes ``names`` only as far as necessary."""
        if (caller := self._caller) is not None and not self.hides and caller.hides_any(resource):
            self.hides = not all(caller.allows(resource, Level.READ, name) for name in names)

    def summaries(self, page: list[ServiceSummary]) -> list[ServiceSummary]:
        return self._matching(self._visible(page, lambda caller, each: caller.allows(Resource.SERVICE, Level.READ, each.name)))

    def instances(self, page: list[ServiceInstance]) -> list[ServiceInstance]:
        return self._matching(self._visible_and_admitted(page))

    def own_checks(self, page: list[ServiceInstance]) -> list[ServiceInstance]:
        """Returns the instances with only their service checks that match the filter. Instances without such a check are omitted."""
        match, found = self._match, []
        for each in self._visible_and_admitted(page):
            if match is None and each.checks and each.checks[0].service_id:  # node checks would come first, so there are none
                found.append(each)
            elif checks := [check for check in each.checks if check.service_id and (match is None or match(check))]:
                found.append(replace(each, checks=tuple(checks)))
        return found

    def checks(self, page: list[Check], node_of: Callable[[str], Node | None], store: Store) -> list[Check]:
        """Returns the checks that pass. ``node_of`` finds a node by its lowercase name, and is called only for conditions on nodes."""
        page = self._visible(page, lambda caller, check: sees_check(caller, check, store))
        page = self._masked(page, store)
        if self._conditions.node_meta:
            admits = self._conditions.admits_node
            page = [check for check in page if (node := node_of(fold(check.node))) is not None and admits(node)]
        return self._matching(page)

    def _visible_and_admitted(self, page: list[ServiceInstance]) -> list[ServiceInstance]:
        page = self._visible(page, lambda caller, each: sees_service(caller, each.node.name, each.service.name))
        page = self._masked(page)
        if self._conditions:
            page = [*filter(self._conditions.admits, page)]
        return [*map(wan_instance, page)] if self._wan_addresses else page

    def _visible[R](self, page: list[R], sees: Callable[[Caller, R], bool]) -> list[R]:
        if self._caller is None:
            return page
        visible = [*filter(partial(sees, self._caller), page)]
        self.hides |= len(visible) < len(page)
        return visible

    def _masked[R](self, page: list[R], store: Store | None = None) -> list[R]:
        if self._caller is None or all(masked(each) is each for each in page):
            return page
        return [as_seen(each, self._caller, store) for each in page]

    def _matching[R](self, page: list[R]) -> list[R]:
        return page if self._match is None else [*filter(self._match, page)]
