"""Registers each gunicorn worker of a WSGI application as a service instance. Use it in ``gunicorn.conf.py``::

from rostra.client.serving.wsgi import registered

post_worker_init = registered("web")
"""

import signal
from collections.abc import Callable
from typing import Any

from rostra.client import Service
from rostra.client.errors import BadSetting
from rostra.client.serving.holding import SigtermDelay
from rostra.client.serving.presence import Presence
from rostra.client.serving.registration import TTL_S, WAIT_S, AnyClient, Registration


def registered(
    service: str | Service, *, wait: float = WAIT_S, ttl: float = TTL_S, client: AnyClient | None = None
) -> Callable[[Any], None]:
    """Returns a gunicorn hook that makes each worker an instance of ``service``. ``wait`` must be well below gunicorn's
    ``graceful_timeout``. ``client`` selects the agent; by default its address comes from the environment."""
    registration = Registration.of(service, wait, ttl, client)

    def post_worker_init(worker: Any) -> None:
        if getattr(signal.getsignal(signal.SIGTERM), "__self__", None) != worker:
            raise BadSetting(f"post_worker_init: {worker.cfg.worker_class_str} runs ASGI applications: use rostra.client.serving.asgi")
        presence = Presence(registration, lambda: worker.sockets)
        SigtermDelay(presence)
        original_worker_exit = worker.cfg.worker_exit

        def worker_exit(server: Any, worker: Any) -> None:
            presence.stop(is_replaced=worker.nr >= worker.max_requests)
            original_worker_exit(server, worker)

        worker.cfg.set("worker_exit", worker_exit)

    return post_worker_init
