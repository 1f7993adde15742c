"""Traces a request through the services.

Requests share calls, streams and appends, so the instrumentation of a gRPC library would see only the batch. A request without tracing
headers gets an ID only if spans are enabled, because generating one would slow down every cached read.

``traces``  checks ``X-Request-Id``, ``traceparent`` and ``tracestate``, and packs them into the text that travels with the request
``steps``   one service's work on a request: a log line and a span
``export``  exports the spans, if the environment enables it; ``sdk`` does so with the OpenTelemetry SDK
"""
