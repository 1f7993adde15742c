"""Exports spans if the ``OTEL_`` environment variables enable it
(https://opentelemetry.io/docs/specs/otel/configuration/sdk-environment-variables).

An error in these variables never stops the process, because a platform may set them for all its applications.
"""

import asyncio
import logging
import math
import os
import threading
from collections.abc import Generator, Mapping
from contextlib import contextmanager, suppress
from typing import Final

from rostra.common.tracing.steps import SPANS

log = logging.getLogger("rostra.tracing")

NO_EXTRA: Final = "spans are not exported: %s needs the extra rostra[otel], which is not installed: pip install 'rostra[otel]'"
SDK_FAILED: Final = "spans are not exported: the OpenTelemetry SDK failed to start; check its version and the OTEL_ variables"
ENDPOINTS: Final = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT")
SHUTDOWN_TIMEOUT_S: Final = 2.0
"""How long an exiting process waits for the collector."""
WARNING_INTERVAL_S: Final = 60.0
"""The minimum time between two log lines about problems of the SDK."""


def enabling_variable(environ: Mapping[str, str]) -> str:
    """Returns the name of the variable that enables spans, or an empty string if there is none or another one disables them."""
    exporter = environ.get("OTEL_TRACES_EXPORTER", "").strip().lower()
    if exporter == "none" or environ.get("OTEL_SDK_DISABLED", "").strip().lower() == "true":
        return ""
    return "OTEL_TRACES_EXPORTER" if exporter else next((name for name in ENDPOINTS if environ.get(name)), "")


@contextmanager
def exporting(service_name: str, node: str) -> Generator[None]:
    """Exports spans within the block. ``service_name`` is used unless the environment sets one."""
    if not (variable := enabling_variable(os.environ)):
        yield
        return
    sdk_logger, problems = logging.getLogger("opentelemetry"), _SdkWarnings(asyncio.get_running_loop())
    sdk_logger.addHandler(problems)
    tracer = None
    try:
        from rostra.common.tracing.sdk import Tracer

        tracer = Tracer(service_name, node)
    except ModuleNotFoundError as error:
        log.warning(NO_EXTRA, variable, extra={"reason": error})
    except (ImportError, AttributeError, TypeError) as error:
        log.warning(SDK_FAILED, extra={"reason": repr(error)})
    except Exception as error:  # the SDK raises various errors for its variables
        log.warning("spans are not exported: an OTEL_ variable is invalid", extra={"reason": error})
    else:
        SPANS.start = tracer.start
        log.info("exporting spans", extra={"by": tracer.exporters})
    try:
        yield
    finally:
        SPANS.start = None
        if tracer is not None:
            last = threading.Thread(target=tracer.shutdown, name="last spans", daemon=True)
            last.start()
            last.join(SHUTDOWN_TIMEOUT_S)


class _SdkWarnings(logging.Handler):
    """Forwards the SDK's warnings from its threads to the agent log, at most one per ``WARNING_INTERVAL_S``."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__(logging.WARNING)
        self._loop = loop
        self._logged_at = -math.inf

    def emit(self, record: logging.LogRecord) -> None:
        if abs(record.created - self._logged_at) < WARNING_INTERVAL_S:
            return
        self._logged_at = record.created
        # The parser of OTEL_EXPORTER_OTLP_HEADERS quotes a header that it cannot read, which may be a secret.
        reason = str(record.msg).removesuffix(": %s") if record.name.startswith("opentelemetry.util") else record.getMessage()
        with suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(lambda: log.warning("spans may be lost", extra={"reason": reason}))
