"""The tests of public interfaces, as paths below the ``tests`` of a release. A release may lack some of them."""

STEADY = {
    "HTTP": ("smoke/test_http.py", "process/local/test_at_once.py"),
    "DNS": ("smoke/test_dns.py",),
    "gRPC": ("smoke/test_grpc.py",),
    "commands": ("process/test_cli.py", "process/test_explain.py", "unit/cli/kv/test_keys.py", "unit/cli/test_watch.py"),
    "Python client": ("process/client/test_agents.py", "process/client/test_sync.py", "unit/client/test_http.py"),
}
"""What CI runs. These need only Python, and do not depend on the load."""

COMMANDS = (
    "acl/test_access_control acl/test_grant explain/test_explain kv/test_keys operations/test_rotate_token operations/test_snapshot "
    "processes/test_up test_changes test_commands test_completion test_event test_init test_keyring_and_rtt test_main test_members "
    "test_move test_operator_raft test_proto test_query test_status test_watch test_xds_bootstrap"
)
CLIENT = "arguments http locks settings stream watching"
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
    "process/testing/test_plugin.py",
    *(f"unit/cli/{name}.py" for name in COMMANDS.split()),
    *(f"unit/client/test_{name}.py" for name in CLIENT.split()),
    "unit/client/serving/test_asgi.py",
)
"""What ``--all`` adds. The other files of ``unit/cli`` and ``unit/client`` need internal names."""

LEFT_OUT = (
    # These patch the process of the command, or a private name of the client.
    "process/client/serving/test_gevent.py",
    "process/client/test_fork.py::test_a_fork_at_a_difficult_moment[child_does_not_keep_a_worker_registered",
    "unit/cli/test_changes.py::test_follow_goes_on",
    "unit/cli/test_commands.py::test_ctrl_c",
    "unit/cli/test_init.py::test_a_full_disk",
    "unit/cli/test_main.py::test_an_installed_command_imports",
    "unit/cli/test_main.py::test_catalog_is_the_role",
    "unit/cli/test_main.py::test_ctrl_c",
    "unit/cli/test_main.py::test_the_agent_and_the_roles",
    "unit/cli/operations/test_snapshot.py::test_inspect_reads_a_pipe",
    "unit/cli/operations/test_snapshot.py::test_save_puts_nothing_but_the_backup",
    "unit/cli/test_status.py::test_a_backup_that_is_due",
    "unit/cli/test_status.py::test_a_dead_gateway",
    "unit/cli/test_status.py::test_a_script_finds_the_roles",
    "unit/client/test_locks.py::test_a_lock_can_be_used_again_after_its_cleanup",
    "unit/client/test_watching.py::test_a_stale_read_replaces",
    "unit/client/test_watching.py::test_more_first_calls_than_copies",
    "unit/client/test_watching.py::test_settings_outlast_a_refused_token",
    "unit/client/test_watching.py::test_without_servers_choose",
    # Its arguments are too long for a process.
    "unit/cli/kv/test_keys.py::test_keys_are_written_in_transactions",
    # These start version 0.3, as the same tests of this tree do.
    "process/keys/test_history.py::test_servers_agree_after_an_upgrade",
    "process/keys/test_undo.py::test_an_agent_of_version_0_3",
)
"""The tests in these files that cannot run against the command and the public modules, by the start of their ID."""
