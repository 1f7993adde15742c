"""Traces a request through the services (docs/design/processes.md#request-tracing).

``traces``  checks ``X-Request-Id``, ``traceparent`` and ``tracestate``, and packs them into the text that travels with the request
``steps``   one service's work on a request: a log line and a span
``export``  exports the spans, if the environment enables it; ``sdk`` does so with the OpenTelemetry SDK
"""
