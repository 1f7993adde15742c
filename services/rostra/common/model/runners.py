"""Which runner checks an external node (docs/guides/use/external.md). Runners and servers each decide it from the catalog. Pure."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from typing import Final

from rostra.common.model.catalog import EXTERNAL_NODE, HealthStatus, Node, ServiceInstance
from rostra.common.model.rendezvous import rank
from rostra.common.model.topics import Topic, TopicKind

RUNNER_SERVICE: Final = "rostra-external-checks"
"""Each runner has this service. Its tag, if any, is the runner's group."""
RUNNER_CHECK: Final = f"service:{RUNNER_SERVICE}"
RUNNER_CHECK_NAME: Final = "Runner"
RUNNERS: Final = Topic(TopicKind.SERVICE, RUNNER_SERVICE)
RUN_KINDS: Final = ("http", "tcp", "udp", "grpc", "h2ping")
"""The kinds of checks that runners run, as fields of ``CheckDefinition``."""
NOT_RUN: Final = "Not run: "
"""Begins the output of a check that its runner refuses. The reason follows."""
NOT_ALLOWED: Final = "external_checks.allow does not permit "

Groups = dict[str, list[str]]
"""The node names of the passing runners, by group. The empty name is for the runners without a group."""


def is_marked_external(node: Node) -> bool:
    return EXTERNAL_NODE.items() <= node.meta.items()


def group_of(node: Node) -> str:
    return node.meta.get("external-group", "")


def is_runner(instance: ServiceInstance) -> bool:
    """Whether it has the exact name, and the check that a runner gives itself. Another service of that name would run no checks.

    The catalog ignores the case of names, but the rules that reserve this one do not.
    """
    has_check = any((each.check_id, each.name) == (RUNNER_CHECK, RUNNER_CHECK_NAME) for each in instance.checks)
    return has_check and instance.service.name == RUNNER_SERVICE


def passing_runners(instances: Iterable[ServiceInstance]) -> Groups:
    """A group that has runners, of which none passes, has an empty list."""
    groups: Groups = {}
    for instance in filter(is_runner, instances):
        names = groups.setdefault(instance.service.tags[0] if instance.service.tags else "", [])
        if instance.status is HealthStatus.PASSING:
            names.append(instance.node.name)
    return groups


def runner_of(node: Node, groups: Groups) -> str:
    """Returns the name of the runner that the node belongs to; empty: its group has no passing runner."""
    key = hashlib.blake2s(node.name.lower().encode()).digest()
    return min(groups.get(group_of(node), ()), key=lambda name: rank(key, name.lower()), default="")
