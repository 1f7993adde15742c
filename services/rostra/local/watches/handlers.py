"""Runs the handler of a configured watch: passes the watched data, a JSON document, to a command or an HTTP endpoint."""

import os
from typing import Final, NamedTuple

from rostra.common.model.catalog import CheckDefinition, HealthStatus
from rostra.common.net.http_exchange import Tail
from rostra.common.programs.command import Command, describe_exit
from rostra.common.watches.follower import INDEX_VARIABLE
from rostra.common.watches.plans import HttpHandler, Plan
from rostra.local.checks.dialing import Dialer
from rostra.local.checks.http import HttpCheck
from rostra.local.checks.script import captured
from rostra.version import VERSION

OUTPUT_BYTES: Final = 4096
GRACE_S: Final = 2.0
"""From SIGTERM to SIGKILL, for a program that runs when the agent stops."""


class Handled(NamedTuple):
    """The result of a handler. ``failure`` is empty after a success. ``output`` is the end of what the handler has written."""

    failure: str
    output: str = ""


async def handle(plan: Plan, index: int, document: bytes, dialer: Dialer) -> Handled:
    """Runs the handler and returns its result. A command has no time limit, as in Consul, and its background processes keep running."""
    if isinstance(plan.handler, HttpHandler):
        return await _send(plan.handler, index, document, dialer)
    args = (os.environb.get(b"SHELL") or "/bin/sh", "-c", plan.handler) if isinstance(plan.handler, str) else plan.handler
    tail = Tail(OUTPUT_BYTES)
    try:
        code = await Command(args, grace_s=GRACE_S, keep_children=True).run(
            tail, None, stdin=document, variables={INDEX_VARIABLE: str(index)}
        )
    except OSError as error:
        return Handled(f"cannot be started: {error.strerror}")
    return Handled(describe_exit(code) if code else "", captured(tail, OUTPUT_BYTES).strip())


async def _send(handler: HttpHandler, index: int, document: bytes, dialer: Dialer) -> Handled:
    """Sends the document to a URL, with the same redirects and limits as an HTTP check."""
    defaults = {"Content-Type": "application/json", "X-Consul-Index": str(index), "User-Agent": f"rostra/{VERSION}", "Accept": "*/*"}
    given = {name.lower() for name, _ in handler.header}
    definition = CheckDefinition(
        http=handler.url,
        method=handler.method,
        header={name: (value,) for name, value in defaults.items() if name.lower() not in given} | dict(handler.header),
        body=document.decode(),
        timeout_s=handler.timeout_s,
        tls_skip_verify=handler.tls_skip_verify,
    )
    outcome = await HttpCheck(definition, dialer, OUTPUT_BYTES).run()
    summary, _, output = outcome.output.partition(" Output: ")
    return Handled("" if outcome.status is HealthStatus.PASSING else summary, output.strip())
