"""Determines what a console page needs first: its JavaScript module and its initial data, a list from ``/v1/console``. The agent embeds
that data in the page, which saves a round trip.

``static/routes.js`` and the modules in ``static/pages`` make the same decision in the browser. If they decide differently, the page fetches
the data itself.
"""

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple
from urllib.parse import parse_qs, quote_plus, unquote

NAMES: Final = ("service", "node", "id")
FILTERS: Final = ("q", "state", "tag", "sort", "after")
ROWS: Final = "100"
LISTS_OF_SERVICES: Final = ("now", "services")
"""The lists that the console requests with ``maintenance=separate``."""
MODULES_WITHOUT_DATA: Final = {
    "changes": "changes",
    "cluster": "cluster",
    "status": "status",
    "members": "members",
    "map": "map",
    "kv": "keys",
    "locks": "locks",
    "queries": "query",
    "acls": "access",
    "intentions": "services",
}
"""The modules of the pages that have no initial data, by the first segment of their path."""


class InitialRequest(NamedTuple):
    """The request for a page's initial data: a list below ``/v1/console``, and its parameters. ``module`` is the page's script. ``module``
    and ``list`` are empty if the page has none."""

    module: str
    list: str
    parameters: Mapping[str, str]

    @property
    def path(self) -> str:
        return f"/v1/console/{self.list}"

    @property
    def query(self) -> str:
        """The parameters that are not empty, encoded as ``URLSearchParams`` does it."""
        return "&".join(f"{name}={_encoded(value)}" for name, value in self.parameters.items() if value)


def initial_request(relative_path: str, query: str, datacenter: str) -> InitialRequest:
    """Returns the initial request of the page at ``relative_path``, a path relative to the console. Its ``list`` is empty for pages without
    a list, or with a slow one."""
    first, *segments = map(unquote, relative_path.rstrip("/").split("/"))
    if first in ("setting", "settings"):
        return InitialRequest("pages/settings.js", "", {})
    if relative_path == "oidc/callback":
        return InitialRequest("pages/login.js", "", {})
    given = {name: values[0] for name, values in parse_qs(query).items()}
    found = _list_of(segments)
    if found is None:
        module = MODULES_WITHOUT_DATA.get(segments[0], "")
        return InitialRequest(module and f"pages/{module}.js", "", {})
    module, name, names, filters = found
    named = {each: given.get(each) or value for each, value in zip(NAMES, names, strict=False) if value}
    filtered = {each: given.get(each, "") for each in filters}
    fixed = {"maintenance": "separate"} if name in LISTS_OF_SERVICES else {}
    return InitialRequest(f"pages/{module}.js", name, {"dc": first or datacenter, **named, **filtered, **fixed, "limit": ROWS})


def _list_of(segments: Sequence[str]) -> tuple[str, str, Sequence[str], Sequence[str]] | None:
    """Matches a page's path. Returns its module, its list, the service, node and instance in the path, and the query parameters to pass on.
    URLs of Consul's console may end in the name of a tab."""
    match segments:
        case [] | ["now"]:
            return "now", "now", (), ()
        case ["services"]:
            return "services", "services", (), FILTERS
        case ["services", service] | ["services", service, _]:
            return "service", "instances", (service,), FILTERS
        case ["services", service, "instances", node, instance, *tab] | ["services", service, node, instance, *tab] if len(tab) < 2:
            return "instance", "instances", (service, node, instance), ()
        case ["nodes"]:
            return "nodes", "nodes", (), ("q", "state", "sort", "after")
        case ["nodes", node] | ["nodes", node, _]:
            return "node", "instances", ("", node), ("after",)
        case _:
            return None


def _encoded(value: str) -> str:
    return quote_plus(value, safe="*").replace("~", "%7E")
