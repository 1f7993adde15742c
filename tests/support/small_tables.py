"""Sets every table of the catalog, the views and the gateway that forgets when it is full to 8 entries.

What begins only after weeks then happens within a test. The marker ``small_tables`` runs a test both ways;
``-k tables_of_8`` selects this one.
"""

import inspect
from importlib import import_module

SIZE = 8
TABLES = {
    "catalog.acl.logins.verifiers": ("MAX_VERIFIERS",),
    "catalog.agentless.senders": ("MAX_INSTANCES",),
    "catalog.cluster.autopilot": ("MAX_LOGGED",),
    "catalog.cluster.member_tracker": ("MAX_REAPED",),
    "catalog.cluster.presence": ("MAX_REPLICAS",),
    "catalog.console.row_cache": ("MAX_VISIBLE_SETS",),
    "catalog.core.results": ("MAX_RESULTS",),
    "catalog.discovery.repeated_lists": ("MAX_REMEMBERED",),
    "catalog.driver.leadership": ("MAX_TERM_CHANGES",),
    "catalog.selection.last_lists": ("MAX_LISTS", "MAX_SERVICES"),
    "catalog.topics.kept_responses": ("MAX_PER_SERVER",),
    "catalog.topics.publisher": ("MAX_RING_DELTAS",),
    "catalog.authorization.access_control": ("MAX_CALLERS",),
    "catalog.store.access_tables": ("MAX_REMOVED",),
    "catalog.store.changes": ("MAX_EFFECTS", "MAX_KEYS"),
    "catalog.store.deletions": ("MAX_DELETIONS",),
    "catalog.store.forgotten": ("MAX_PREFIXES", "MAX_RAISED"),
    "catalog.store.topic_indexes": ("MAX_REMOVED_TOPICS",),
    "gateway.api.operator.node_coordinates": ("MAX_SCOPES",),
    "gateway.reads.large_lists": ("MAX_TOPICS",),
    "gateway.reads.resultsets": ("MAX_RESULT_SETS", "MAX_LENGTHS"),
    "gateway.reads.view_warmup": ("MAX_LISTS",),
    "gateway.server.fast_path": ("MAX_NAMES",),
    "gateway.server.memo": ("MAX_HEADS",),
    "gateway.server.small_reads": ("MAX_COUNTED_KEYS",),
    "gateway.server.router": ("MAX_PREPARED",),
    "views.access.callers": ("MAX_TOKENS",),
    "gateway.grpc_port.key_feed": ("MAX_RESUME_RESULTS",),
    "views.subscriptions.response_cache": ("MAX_MISSING",),
    "views.reads.topic_resolver": ("MAX_ABSENT", "MAX_LISTS"),
    "views.view": ("MAX_MEMOS",),
}
"""The limits, by module."""


def shrink_tables(patch):
    modules = {import_module(f"rostra.{name}"): limits for name, limits in TABLES.items()}  # first, because some import another's limit
    for module, limits in modules.items():
        usual = [getattr(module, limit) for limit in limits]
        for limit in limits:
            patch.setattr(module, limit, SIZE)
        for _, kind in inspect.getmembers(module, inspect.isclass):
            if kind.__module__ == module.__name__ and inspect.isfunction(kind.__init__):
                _shrink_defaults(patch, kind.__init__, usual)


def _shrink_defaults(patch, function, usual):
    if function.__defaults__:
        patch.setattr(function, "__defaults__", tuple(SIZE if value in usual else value for value in function.__defaults__))
    for name, value in (function.__kwdefaults__ or {}).items():
        if value in usual:
            patch.setitem(function.__kwdefaults__, name, SIZE)
