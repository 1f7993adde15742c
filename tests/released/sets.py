"""The tests of public interfaces, as paths below the ``tests`` of a release. A release may lack some of them."""

STEADY = {
    "HTTP": ("smoke/test_http.py", "process/local/test_at_once.py"),
    "DNS": ("smoke/test_dns.py",),
    "gRPC": ("smoke/test_grpc.py",),
    "commands": ("process/test_cli.py", "process/test_explain.py", "unit/cli/test_keys.py", "unit/cli/test_watch.py"),
    "Python client": ("process/client/test_agents.py", "process/client/test_sync.py", "unit/client/test_moments.py"),
    "container labels": ("unit/local/sources/test_container_instances.py",),
}
"""What CI runs. These need only Python, and do not depend on the load."""

FURTHER = (
    "process/client",
    "process/cluster/test_keys.py",
    "process/dns",
    "process/keys/test_history.py",
    "process/keys/test_undo.py",
    "process/local",
    "process/test_grpc.py",  # this and the next are in smoke since 0.8
    "process/test_http.py",
    "process/testing/test_application.py",
    "process/testing/test_faults.py",
    "process/testing/test_plugin.py",
    "unit/cli",
    "unit/client",
    "unit/gateway/api",
    "unit/local/sources",
)
"""What ``--all`` adds. Some also use private names, so a failure needs a reader."""
