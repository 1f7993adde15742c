"""The settings for metrics, logs and the audit log, as rows of the settings table.

The positional arguments of a ``Key`` are its support, path, type, default and help text. ``field`` is its path in ``Settings``, ``zero``
the value that 0 and negative values stand for, ``dev`` the default with ``-dev``, and ``why`` the reason for a default that differs from
Consul's. ``HARMLESS`` marks a Consul setting that is accepted but has no effect.
"""

from rostra.config.key import Key, Kind, Support

WORKS, HARMLESS = Support.WORKS, Support.HARMLESS
STRING, BOOL, INT, DURATION, STRINGS = Kind.STRING, Kind.BOOL, Kind.INT, Kind.DURATION, Kind.STRINGS

NO_SINK = "metrics are always served for Prometheus, and sent only to statsd and DogStatsD"
OWN_METRICS = "rostra has no such metrics"

CIRCONUS = (
    "api_app", "api_token", "api_url", "broker_id", "broker_select_tag", "check_display_name", "check_force_metric_activation",
    "check_id", "check_instance_id", "check_search_tag", "check_tags", "submission_interval", "submission_url",
)  # fmt: skip

TELEMETRY = (
    Key(WORKS, "metrics_addr", Kind.LISTEN, "", "Listen address and port for Prometheus metrics and readiness; disabled by default.",
        flags=("metrics-addr",), field="telemetry.metrics_addr"),
    Key(HARMLESS, "telemetry.prometheus_retention_time", DURATION, 0.0, "Metrics retention time; 0 disables metrics.", note=NO_SINK),
    Key(WORKS, "telemetry.statsd_address", STRING, "", "HOST:PORT of a statsd server that receives the metrics over UDP.",
        field="telemetry.statsd_address"),
    Key(HARMLESS, "telemetry.statsite_address", STRING, "", "Address of a statsite server.", note=NO_SINK),
    Key(WORKS, "telemetry.dogstatsd_addr", STRING, "", "HOST:PORT or unix://PATH of a DogStatsD server that receives the metrics.",
        field="telemetry.dogstatsd_addr"),
    Key(WORKS, "telemetry.dogstatsd_tags", STRINGS, (), "Tags for each metric sent to DogStatsD, as name:value.",
        field="telemetry.dogstatsd_tags"),
    Key(WORKS, "telemetry.metrics_prefix", STRING, "consul", "Prefix of the Consul-compatible metric names.",
        field="telemetry.metrics_prefix"),
    Key(WORKS, "telemetry.prefix_filter", STRINGS, (),
        "Filter rules for statsd and DogStatsD: +PREFIX includes the matching metrics, -PREFIX excludes them.",
        field="telemetry.prefix_filter", reloadable=True),
    Key(WORKS, "telemetry.filter_default", BOOL, True, "Send the metrics that prefix_filter does not match.",
        field="telemetry.filter_default", reloadable=True),
    Key(WORKS, "telemetry.disable_hostname", BOOL, False, "Omit the host name from statsd gauge names.",
        field="telemetry.disable_hostname"),
    Key(HARMLESS, "telemetry.disable_compat_1.9", BOOL, False, "Disable legacy metric names.", note=OWN_METRICS),
    Key(HARMLESS, "telemetry.disable_per_tenancy_usage_metrics", BOOL, False, "Disable per-tenant usage metrics.", note=OWN_METRICS),
    Key(HARMLESS, "telemetry.certificate", Kind.TABLE, None, "Monitoring of certificate expiry.",
        note="certificate expiry is always exported and logged"),
    Key(HARMLESS, "telemetry.enable_host_metrics", BOOL, False, "Report host metrics.", note=OWN_METRICS),
    Key(HARMLESS, "telemetry.retry_failed_connection", BOOL, True, "Retry failed connections to metrics sinks.", note=NO_SINK),
    *(Key(HARMLESS, f"telemetry.circonus_{name}", STRING, "", "Setting of the Circonus metrics sink.", note=NO_SINK,
          secret=name == "api_token")
      for name in CIRCONUS),
)  # fmt: skip

LOGS = (
    Key(WORKS, "log_level", STRING, "info", "Log level: trace, debug, info, warn or error.", flags=("log-level",),
        field="logs.level", dev="debug", choices=("trace", "debug", "info", "warn", "error"), reloadable=True),
    Key(WORKS, "log_json", BOOL, False, "Log as JSON.", flags=("log-json",), field="logs.json"),
    Key(WORKS, "log_file", STRING, "", "Also write the log to this file; a path that ends with / is a directory.", flags=("log-file",),
        field="logs.file"),
    Key(WORKS, "log_rotate_bytes", INT, 0, "Log file size in bytes that triggers rotation; 0 for no limit.",
        flags=("log-rotate-bytes",), field="logs.rotate_bytes", zero=0),
    Key(WORKS, "log_rotate_duration", DURATION, 24 * 3600.0, "Log rotation interval.", flags=("log-rotate-duration",),
        field="logs.rotate_duration_s", zero=0.0),
    Key(WORKS, "log_rotate_max_files", INT, 0, "Number of rotated log files to keep; 0 for all, -1 for none.",
        flags=("log-rotate-max-files",), field="logs.rotate_max_files", minimum=-1),
    Key(WORKS, "enable_syslog", BOOL, False, "Also write the log to syslog.", flags=("syslog",), field="logs.syslog"),
    Key(WORKS, "syslog_facility", STRING, "LOCAL0", "Syslog facility.", field="logs.syslog_facility"),
    Key(WORKS, "syslog_socket", STRING, "/dev/log", "Path of the syslog datagram socket.", field="logs.syslog_socket",
        why="Consul does not have this setting"),
    Key(WORKS, "pid_file", STRING, "", "File to write the agent's process ID to.", flags=("pid-file",), field="logs.pid_file"),
    Key(WORKS, "audit.enabled", BOOL, False, "Enable the audit log. Servers record each client write: who, what and when.",
        field="audit.enabled"),
    Key(WORKS, "audit.sink", Kind.TABLE, None,
        "Audit log sink: a named table with path (required), rotate_duration, rotate_bytes, rotate_max_files, mode, type, format and "
        "delivery_guarantee."),
)  # fmt: skip

SINK = (
    Key(WORKS, "path", STRING, "", "Path of the audit log file. Its directory is created if missing.", field="path"),
    Key(WORKS, "rotate_duration", DURATION, 24 * 3600.0, "Rotation interval.", field="rotate_duration_s"),
    Key(WORKS, "rotate_bytes", INT, 0, "File size in bytes that triggers rotation.", field="rotate_bytes", minimum=0),
    Key(WORKS, "rotate_max_files", INT, 0, "Number of rotated files to keep; 0 for all, -1 for none.", field="rotate_max_files",
        minimum=-1),
    Key(WORKS, "mode", STRING, "0600", "File permissions, in octal.", field="mode"),
    Key(WORKS, "type", STRING, "file", "Sink type; only file is supported.", choices=("file",)),
    Key(WORKS, "format", STRING, "json", "Log format; only json is supported.", choices=("json",)),
    Key(WORKS, "delivery_guarantee", STRING, "best-effort", "Delivery guarantee; only best-effort is supported.", choices=("best-effort",)),
)  # fmt: skip
"""The settings of the sink of the audit log."""
