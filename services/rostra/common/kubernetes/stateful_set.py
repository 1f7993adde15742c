"""Determines whether a server's pod is being removed permanently by a scale-down, or only restarted. Kubernetes sends the same signal in
both cases."""

import logging
from contextlib import suppress
from typing import Final

from msgspec import Struct

from rostra.common.kubernetes.api import Api
from rostra.errors import Unavailable

log = logging.getLogger("rostra.agent")

TIMEOUT_S: Final = 5.0
"""The timeout of an API request. It is a small part of the pod's grace period, in which the server must also leave the cluster."""


class _Ordinals(Struct, frozen=True):
    start: int = 0


class _Spec(Struct):
    replicas: int = 0
    ordinals: _Ordinals = _Ordinals()


class _Scale(Struct):
    """A StatefulSet, or its subresource ``scale``, which lacks the ordinals."""

    spec: _Spec


async def is_scaled_away(kubeconfig: str, stateful_set: str, pod: str) -> bool:
    """Whether the StatefulSet ``NAMESPACE/NAME`` has been scaled down so that it excludes this pod. False if that is unknown, or if it is
    scaled to 0."""
    namespace, _, name = stateful_set.partition("/")
    path = f"/apis/apps/v1/namespaces/{namespace}/statefulsets/{name}"
    try:
        api = Api(kubeconfig)
        scale = await api.read(f"{path}/scale", _Scale, TIMEOUT_S)
    except (Unavailable, OSError) as error:
        log.warning("failed to read the StatefulSet's replica count; this server remains a voter", extra={"reason": error})
        return False
    with suppress(Unavailable, OSError):  # the Helm chart counts from 0, so its Role may read only the scale
        scale = await api.read(path, _Scale, TIMEOUT_S)
    position = int(pod.rpartition("-")[2]) - scale.spec.ordinals.start
    return scale.spec.replicas > 0 and position not in range(scale.spec.replicas)
