"""Tells a pod that is stopped for good from one that restarts. Kubernetes sends both the same signal."""

from __future__ import annotations

import logging
from typing import Final

from msgspec import Struct

from rostra.common.kubernetes.api import Api
from rostra.errors import Unavailable

log = logging.getLogger("rostra.agent")

TIMEOUT_S: Final = 5.0
"""A small part of the pod's grace period, in which the server must also leave."""


class _Spec(Struct):
    replicas: int = 0


class _Scale(Struct):
    spec: _Spec


async def is_scaled_away(kubeconfig: str, stateful_set: str, pod: str) -> bool:
    """Whether the StatefulSet ``NAMESPACE/NAME`` goes on without this pod. False if that is unknown, or if it stops all its pods."""
    namespace, _, name = stateful_set.partition("/")
    try:
        scale = await Api(kubeconfig).read(f"/apis/apps/v1/namespaces/{namespace}/statefulsets/{name}/scale", _Scale, TIMEOUT_S)
    except (Unavailable, OSError) as error:
        log.warning("the replicas of the StatefulSet are unknown, so this server keeps its vote", extra={"reason": error})
        return False
    return 0 < scale.spec.replicas <= int(pod.rpartition("-")[2])
