"""What a page of the web console needs first: its module and a list. The agent sends the response with the page, which saves a round trip.

``static/routes.js`` and the modules in ``static/pages`` decide the same in the browser. Where they differ, the page asks itself.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple
from urllib.parse import parse_qs, quote_plus, unquote

NAMES: Final = ("service", "node", "id")
FILTERS: Final = ("q", "state", "tag", "sort", "after")
ROWS: Final = "100"
OTHERS: Final = {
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
"""The modules of the pages without a question, by the first part of their path."""


class Question(NamedTuple):
    """A list below ``/v1/console`` and its parameters. ``module`` is the page that asks. Both are empty if there is none."""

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


def first_question(below: str, query: str, datacenter: str) -> Question:
    """The question of the page at the path ``below`` the console. Pages without a list, or with one that takes long, have none."""
    first, *segments = map(unquote, below.rstrip("/").split("/"))
    if first in ("setting", "settings"):
        return Question("pages/settings.js", "", {})
    if below == "oidc/callback":
        return Question("pages/login.js", "", {})
    asked = {name: values[0] for name, values in parse_qs(query).items()}
    found = _list_of(segments)
    if found is None:
        module = OTHERS.get(segments[0], "")
        return Question(module and f"pages/{module}.js", "", {})
    module, name, names, filters = found
    named = {each: asked.get(each) or value for each, value in zip(NAMES, names, strict=False) if value}
    filtered = {each: asked.get(each, "") for each in filters}
    return Question(f"pages/{module}.js", name, {"dc": first or datacenter, **named, **filtered, "limit": ROWS})


def _list_of(segments: Sequence[str]) -> tuple[str, str, Sequence[str], Sequence[str]] | None:
    """The module, the list, the names of service, node and instance in the path, and the parameters of the page that are passed on.
    Addresses of Consul's console may end in the name of a tab."""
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
