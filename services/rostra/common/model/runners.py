"""Assigns each external node (a node without an agent) to a runner, an agent that runs the node's health checks
(docs/guides/use/external.md). No I/O.

Runners and servers each compute the same assignment from the catalog, by rendezvous hashing within the node's group.
"""

import hashlib
from collections.abc import Iterable
from typing import Final

from rostra.common.model.catalog import EXTERNAL_NODE, HealthStatus, Node, ServiceInstance
from rostra.common.model.rendezvous import rank
from rostra.common.model.topics import Topic, TopicKind

RUNNER_SERVICE: Final = "rostra-external-checks"
"""The service that each runner registers. Its tag, if any, is the runner's group."""
RUNNER_CHECK: Final = f"service:{RUNNER_SERVICE}"
RUNNER_CHECK_NAME: Final = "Runner"
RUNNERS: Final = Topic(TopicKind.SERVICE, RUNNER_SERVICE)
RUN_KINDS: Final = ("http", "tcp", "udp", "grpc", "h2ping")
"""The kinds of checks that runners run, as fields of ``CheckDefinition``."""
NOT_RUN: Final = "Not run: "
"""The start of the output of a check that its runner refuses to run. The reason follows."""
NOT_ALLOWED: Final = "external_checks.allow does not permit "

type Groups = dict[str, list[str]]
"""The node names of the passing runners, by group. The empty name is for the runners without a group."""


def is_marked_external(node: Node) -> bool:
    return EXTERNAL_NODE.items() <= node.meta.items()


def group_of(node: Node) -> str:
    return node.meta.get("external-group", "")


def is_runner(instance: ServiceInstance) -> bool:
    """Whether the instance is a real runner: it has exactly the reserved name, and the check that a runner registers for itself. Another
    service with that name would run no checks.

    The letter case matters: the catalog ignores it, but the ACL rules that reserve this name do not.
    """
    has_check = any((each.check_id, each.name) == (RUNNER_CHECK, RUNNER_CHECK_NAME) for each in instance.checks)
    return has_check and instance.service.name == RUNNER_SERVICE


def passing_runners(instances: Iterable[ServiceInstance]) -> Groups:
    """Returns the passing runners by group. A group whose runners all fail has an empty list."""
    groups: Groups = {}
    for instance in filter(is_runner, instances):
        names = groups.setdefault(instance.service.tags[0] if instance.service.tags else "", [])
        if instance.status is HealthStatus.PASSING:
            names.append(instance.node.name)
    return groups


def runner_of(node: Node, groups: Groups) -> str:
    """Returns the name of the node's runner, or an empty string if its group has no passing runner."""
    key = hashlib.blake2s(node.name.lower().encode()).digest()
    return min(groups.get(group_of(node), ()), key=lambda name: rank(key, name.lower()), default="")
