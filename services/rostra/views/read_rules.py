"""All rules for whether a read is served from a view or by the catalog. Pure: the callers keep the counts.

A *view* is this process's copy of a part of the catalog. It makes repeated reads cheap, and serves stale reads in an outage. But it takes
memory, and the server must send every change. Blocking queries and ``?cached`` always need a view, so no rule here applies to them.

docs/design/views.md#view-or-catalog has a row for each rule, and a test compares its figures with these functions. A ``read_number`` starts
at 1, and includes the current read.
"""

from typing import Final

from msgspec.structs import replace

from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.selections import LISTS, Selection
from rostra.errors import NoRoomForView, NotReady, RostraError, ViewLate, ViewLoading

CATALOG_READS: Final = 2
"""A name or key gets this many reads from the catalog before it gets a view. One lookup by an application may cause two: for IPv4 and for
IPv6."""
READS_PER_VIEW: Final = 8
"""Building a view costs about as much as this many reads without one."""
MAX_KEY_VIEW_BYTES: Final = 2048
"""A key that is larger than this, including its value, gets no view for repeated reads."""
MIN_NAMES: Final = 32
"""The node list is never subscribed for fewer distinct node names than this."""
NODES_PER_NAME: Final = 8
"""One lookup at the server costs about as much as this many entries of the node list."""
QUERIES_PER_MISS: Final = 64
"""Executing an unknown prepared query costs about as much as this many entries of the list of queries."""
MAX_WATCHED_SERVICES: Final = 2048
"""Maximum number of services that each get a view to evaluate a filter on the service list."""
MAX_WATCHED_INSTANCES: Final = 5000
"""Maximum number of instances watched for a filter. Their views take about 30 MB, and 0.6 s of CPU time to load."""
MAX_WATCHED_INSTANCES_STALE: Final = 35_000
"""The same limit for a stale read, which needs views to be served during an outage. About this many fit into the default memory limit for
views."""
MAX_WATCHED_FOR_NODES: Final = 256
"""The limit on services for a poll with conditions on nodes. Each such read visits every view, but the catalog only the matching nodes."""
VIEW_ATTEMPTS: Final = 2
"""A filtered service list is read again if a service was added meanwhile. After this many attempts, the catalog selects the list instead,
so that the read terminates."""


# One service, node or key


def name_gets_view(read_number: int, *, waiting_reads: int = 0, is_missing_and_no_room: bool = False, server_lags: bool = False) -> bool:
    """Whether to subscribe to a service or node, instead of sending a one-shot read.

    The number of views for names that do not exist is limited. A name with many waiting reads gets one anyway, because each new one-shot
    read would discard the response in flight. A lagging server gets no subscriptions, because it would take the view back in time.
    """
    return read_number > CATALOG_READS and not server_lags and (waiting_reads >= READS_PER_VIEW or not is_missing_and_no_room)


def name_is_read_directly(consistency: Consistency, *, was_read: bool) -> bool:
    """Whether the gateway renders a service or node straight from a catalog in its process, and keeps nothing.

    This applies to one read instead of ``CATALOG_READS``, because the view of such a catalog needs no subscription. A stale read is left to
    the views: they may lag behind the catalog, and a later read must not return an older state.
    """
    return not was_read and consistency is not Consistency.STALE


def lookup_must_be_fresh(read_number: int) -> bool:
    """Whether a DNS lookup of a preloaded name waits for a barrier. These lookups would reach the catalog without preloading: the one-shot
    reads, and the one that subscribes."""
    return not name_gets_view(read_number - 1)


def key_gets_view(read_number: int) -> bool:
    """Whether default reads of a key are served from a view. That helps only while a hint makes their barrier free."""
    return read_number > CATALOG_READS


def key_fits_view(size: int) -> bool:
    """Whether the reads of a key count towards a view. ``size`` is the bytes of the key and its value."""
    return size <= MAX_KEY_VIEW_BYTES


def node_list_gets_view(names: int, population: int) -> bool:
    """Whether lookups of this many distinct nodes have cost more than the list of all nodes. ``population`` is the number of agents."""
    return names >= MIN_NAMES and names * NODES_PER_NAME >= population


def misses_before_query_list(queries: int) -> int:
    """Returns how many unknown names of prepared queries DNS must meet between two commits before it requests the list of all queries."""
    return max(CATALOG_READS + 1, queries // QUERIES_PER_MISS)


# Lists


def list_needs_view(consistency: Consistency, *, blocks: bool, has_used_view: bool) -> bool:
    """Whether a list is read from a view, whatever its size. A stale read must work during an outage. A read that views have served before
    stays with them, because its index must never decrease."""
    return blocks or has_used_view or consistency is Consistency.STALE


def list_gets_view(*, was_read: bool, is_very_large: bool, waiting_reads: int = 0) -> bool:
    """Whether a large list is read from a view, even if that must be built first.

    A list gets its view at the second read, because one more read from the catalog would cost nearly as much. The view of a very large list
    is built in the background instead, unless so many reads are waiting for the catalog that one view serves them sooner.
    """
    return was_read and (not is_very_large or waiting_reads >= READS_PER_VIEW)


def background_view_is_due(reads: int, *, is_repeated: bool, is_remote: bool) -> bool:
    """Whether to build the view of a very large list after this many reads from the catalog. With a remote catalog, a repeated query is
    enough, because the view then takes load off the servers, and serves stale reads during an outage."""
    return reads >= READS_PER_VIEW or (is_repeated and is_remote)


def list_is_requested(selection: Selection, contact: Contact, *, is_remote: bool) -> bool:
    """Whether to request a list from the catalog before its view exists. ``contact`` is the server's last heartbeat.

    A remote catalog sends no small list, because its view is worth having in an outage. Without a healthy server, only the hub knows how to
    wait and fail over.
    """
    is_small = (selection.topic.kind, selection.topic.name, selection.fields) in _reported_lists(contact.small_lists)
    return _is_serving(contact) and not (is_remote and is_small)


def services_get_views(services: int, instances: int, attempts: int, consistency: Consistency, *, polls_nodes: bool = False) -> bool:
    """Whether each service gets a view, to evaluate conditions on instances in ``/v1/catalog/services``. ``polls_nodes`` says that the
    read has conditions on nodes, and does not block."""
    if polls_nodes and consistency is not Consistency.STALE and services > MAX_WATCHED_FOR_NODES:
        return False
    max_instances = MAX_WATCHED_INSTANCES_STALE if consistency is Consistency.STALE else MAX_WATCHED_INSTANCES
    return services <= MAX_WATCHED_SERVICES and instances <= max_instances and attempts < VIEW_ATTEMPTS


def may_be_size_error(error: RostraError, consistency: Consistency, contact: Contact) -> bool:
    """Whether a read may have failed only because its views are large, so that the catalog should serve it: there is no memory for the
    views, or they did not load in time."""
    is_late = isinstance(error, NotReady) and consistency is Consistency.STALE and _is_serving(contact)
    return is_late or isinstance(error, NoRoomForView | ViewLoading | ViewLate)


def _is_serving(contact: Contact) -> bool:
    """Whether the server is healthy. An idle hub gets few heartbeats, so the announced time between them does not count as a delay."""
    return replace(contact, last_contact_ms=contact.last_contact_ms - contact.next_within_ms).is_healthy


def _reported_lists(bits: int) -> list[tuple[object, ...]]:
    return [(each.topic.kind, each.topic.name, each.fields) for position, each in enumerate(LISTS) if bits >> position & 1]
