"""Records *steps*: a step is one service's work on a traced request. It becomes a log line at level debug, and a span if spans are
exported.

If neither is enabled, a service only forwards the trace, which is the text that identifies the request (see ``traces``). A step holds names
and numbers, but no text from the request or from an error, because such text may contain a token or a value.
"""

import logging
import time
from collections.abc import Awaitable, Sequence
from contextvars import ContextVar
from typing import Final, Protocol

from msgspec import Struct

from rostra.common.tracing.traces import log_fields, parts

_log = logging.getLogger("rostra")


class Span(Protocol):
    """A started span. ``trace`` identifies it as the parent of further steps."""

    trace: str

    def end(self, error: str, attributes: dict[str, str | int]) -> None: ...


class StartSpan(Protocol):
    """Starts a span. With an empty ``trace``, the span is the root of a new trace."""

    def __call__(self, service: str, name: str, trace: str) -> Span: ...


class Spans(Struct):
    """The process's span exporter hook. ``start`` is set while the process exports spans."""

    start: StartSpan | None = None


SPANS: Final = Spans()


class Step(Struct, eq=False):
    """One service's work on a traced request. A step without a ``service`` writes no log line.

    ``trace`` is what the calls of this step forward. It is cleared when the step ends, because a task or a timer that has inherited the
    step from a request may run for days.
    """

    trace: str
    span: Span | None = None
    service: str = ""
    name: str = ""
    started_at: float = 0.0

    def end(self, error: str = "", **attributes: str | int) -> None:
        """Ends the step, and logs and exports it. Further calls do nothing. ``error`` is the kind of the error, if there was one."""
        trace, self.trace = self.trace, ""
        if not trace:
            return
        if self.span is not None:
            self.span.end(error, attributes)
        if self.service and _log.isEnabledFor(logging.DEBUG):
            took_ms = round((time.perf_counter() - self.started_at) * 1000, 3)
            fields = {"step": self.name, **attributes, **({"error": error} if error else {}), "latency_ms": took_ms, **log_fields(trace)}
            _log.getChild(self.service).debug("request handled", extra=fields)


NO_STEP: Final = Step("")
STEP: Final[ContextVar[Step]] = ContextVar("step", default=NO_STEP)
"""The step of the current task. Each call to another process carries its trace, and each log line has its ID."""
TRACES: Final[ContextVar[Sequence[str]]] = ContextVar("traces", default=())
"""The traces of all requests for which the current task makes one shared call."""


def is_recording() -> bool:
    """Whether this process currently logs or exports steps."""
    return SPANS.start is not None or _log.isEnabledFor(logging.DEBUG)


def start_step(service: str, name: str, trace: str) -> Step:
    """Starts a step of the request with this trace. The caller must end it. If spans are exported, an empty trace starts a new one."""
    if not is_recording() or (trace and not parts(trace)[0]):
        return Step(trace)
    span = None if SPANS.start is None else SPANS.start(service, name, trace)
    return Step(trace if span is None else span.trace, span, service, name, time.perf_counter())


async def as_step_of_each[T](service: str, name: str, traces: Sequence[str], work: Awaitable[T]) -> T:
    """Awaits work that serves many requests together, and records it as a step of each."""
    if not is_recording():
        return await work
    steps, error = [start_step(service, name, trace) for trace in traces if trace], ""
    try:
        return await work
    except BaseException as failure:
        error = kind_of(failure)
        raise
    finally:
        for step in steps:
            step.end(error)


def kind_of(error: BaseException | None) -> str:
    """Returns the name of an error for ``Step.end``."""
    return "" if error is None else type(error).__name__
