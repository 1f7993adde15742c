"""Checks a configuration for all the processes that will read it: one agent, or the five services (``SERVICES``) that each run as a
separate process."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from rostra.config.addresses.machine import Machine
from rostra.config.layouts.shared import is_shared
from rostra.config.load import Loaded, Review, Sources
from rostra.config.merged import Merged
from rostra.config.network import check_ports
from rostra.config.raw_values import Diagnostics
from rostra.config.roles import SERVER_ROLES
from rostra.errors import ConfigError

SERVICES: Final = ("gossip", "consensus", "catalog", "dns", "gateway")


def is_for_services(sources: Sources) -> bool:
    """Whether a setting makes sense only for the five services. ``roles``, ``servers`` and ``observer`` describe a single process."""
    merged = sources.merged()
    return is_shared(merged, "gossip") and not merged.given & {"roles", "servers", "observer"}


def load_node(sources: Sources, *, as_services: bool = False, machine: Machine | None = None) -> Loaded:
    """Returns the effective configuration, or raises ``ConfigError`` with the problems of all processes. A client node runs only gossip,
    dns and gateway."""
    agent = sources.review(None, machine)
    if not (as_services or is_for_services(sources)):
        return agent.require()
    reviews = {role: sources.review(role, machine) for role in SERVICES}
    if not reviews["gossip"].values["server"]:
        reviews = {role: each for role, each in reviews.items() if role not in SERVER_ROLES}
    if problems := _problems(reviews):
        raise ConfigError(problems)
    combined = _combined([each.require() for each in reviews.values()])
    if not combined.settings.roles.spans_hosts:
        conflicts = Diagnostics()
        check_ports(Merged(dict(combined.values), dict(combined.origins), set(combined.given)), conflicts)
        if conflicts.problems:
            raise ConfigError(conflicts.problems)
    return replace(agent.loaded or combined, warnings=combined.warnings, notes=combined.notes)


def _problems(reviews: Mapping[str, Review]) -> list[str]:
    """Returns each problem once. Its text names the services that have it, unless all do."""
    problems = []
    for problem in _unique(each.problems for each in reviews.values()):
        roles = [role for role, each in reviews.items() if problem in each.problems]
        problems.append(problem if len(roles) == len(reviews) else f"{problem} (rejected by {', '.join(roles)})")
    return problems


def _combined(services: Sequence[Loaded]) -> Loaded:
    """Takes each setting from the first service in which it is not empty."""
    first = services[0]
    holders = {path: next((each for each in services if each.values[path]), first) for path in first.values}
    return replace(
        first,
        warnings=_unique(each.warnings for each in services),
        notes=_unique(each.notes for each in services),
        values={path: each.values[path] for path, each in holders.items()} | {"roles": _unique(each.values["roles"] for each in services)},
        origins={path: each.origins[path] for path, each in holders.items()} | {"roles": "separate services"},
    )


def _unique(groups: Iterable[Sequence[str]]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(text for group in groups for text in group))
