"""Turns steps (one service's work on a traced request) into OpenTelemetry spans. Only this module needs the extra ``otel``, and only
``export`` imports it."""

import os
from collections.abc import Sequence
from typing import Final

from opentelemetry.context import Context
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import ReadableSpan, TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor, ConsoleSpanExporter, SpanExporter, SpanExportResult
from opentelemetry.trace import Span, SpanKind, StatusCode
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
lazy from opentelemetry.exporter.otlp.proto.grpc.trace_exporter import OTLPSpanExporter as OverGrpc
lazy from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter as OverHttp

from rostra.common.tracing.traces import PARENT_KEY, STATE_KEY, TRACE_ID, parts
from rostra.connecting.keepalive import LastUse
from rostra.version import VERSION

_PROPAGATOR: Final = TraceContextTextMapPropagator()
_STANDARD: Final = ("http.", "url.", "rpc.")
"""The prefixes of attributes from the semantic conventions. All other attributes get the prefix ``rostra.``."""


class Tracer:
    """This process's OpenTelemetry SDK, configured by the ``OTEL_`` variables. A thread sends the spans from a bounded queue."""

    def __init__(self, service_name: str, node: str) -> None:
        names = [name.strip() for name in (os.environ.get("OTEL_TRACES_EXPORTER", "").strip().lower() or "otlp").split(",")]
        exporters = [FreshExporter(name) for name in names]
        self.exporters = ", ".join(names)
        own: dict[str, str | int] = {"service.version": VERSION, "rostra.node": node, "process.pid": os.getpid()}
        resource = Resource(own).merge(Resource.create())
        if str(resource.attributes["service.name"]).startswith("unknown_service"):
            resource = resource.merge(Resource({"service.name": service_name}))
        self._provider = TracerProvider(resource=resource, shutdown_on_exit=False)
        for exporter in exporters:
            self._provider.add_span_processor(BatchSpanProcessor(exporter))
        self._tracer = self._provider.get_tracer("rostra", VERSION)

    def start(self, service: str, name: str, trace: str) -> _Span:
        """Starts the span of a step (implements ``StartSpan``). ``trace`` holds the request ID and the W3C ``traceparent`` and
        ``tracestate``."""
        request_id, parent, state = parts(trace)
        context = _PROPAGATOR.extract({PARENT_KEY: parent, STATE_KEY: state}) if parent else Context()
        kind = SpanKind.SERVER if service == "gateway" else SpanKind.INTERNAL  # tracing tools count SERVER spans as requests
        return _Span(self._tracer.start_span(name, context, kind), service, request_id)

    def shutdown(self) -> None:
        """Sends the remaining spans. Blocks, possibly for a long time if the collector does not respond."""
        self._provider.shutdown()


class FreshExporter(SpanExporter):
    """Wraps the named exporter, and recreates it after an idle period: spans are lost if they are sent on an idle connection that the
    network has silently dropped."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._exporter = _exporter(name)
        self._last_use = LastUse()

    def export(self, spans: Sequence[ReadableSpan]) -> SpanExportResult:
        if self._last_use.record_use():
            former, self._exporter = self._exporter, _exporter(self._name)
            former.shutdown()
        return self._exporter.export(spans)

    def shutdown(self) -> None:
        self._exporter.shutdown()


class _Span:
    def __init__(self, span: Span, service: str, request_id: str) -> None:
        own = span.get_span_context()
        parent = f"00-{own.trace_id:032x}-{own.span_id:016x}-{own.trace_flags:02x}"
        request_id = request_id or parent[TRACE_ID]
        self.trace = f"{request_id} {parent} {own.trace_state.to_header()}".rstrip()
        self._span = span
        span.set_attributes({"rostra.service": service, "rostra.x_request_id": request_id})

    def end(self, error: str, attributes: dict[str, str | int]) -> None:
        span = self._span
        if not span.is_recording():
            return
        span.set_attributes({name if name.startswith(_STANDARD) else f"rostra.{name}": value for name, value in attributes.items()})
        if error:
            span.set_attribute("error.type", error)
            span.set_status(StatusCode.ERROR)
        span.end()


def _exporter(name: str) -> SpanExporter:
    if name == "console":
        return ConsoleSpanExporter()
    if name != "otlp":
        raise ValueError(f"OTEL_TRACES_EXPORTER must be otlp, console or none, not {name!r}")
    protocol = os.environ.get("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL") or os.environ.get("OTEL_EXPORTER_OTLP_PROTOCOL") or "http/protobuf"
    if protocol == "grpc":
        return OverGrpc()
    if protocol != "http/protobuf":
        raise ValueError(f"OTEL_EXPORTER_OTLP_PROTOCOL must be http/protobuf or grpc, not {protocol!r}")
    return OverHttp()
