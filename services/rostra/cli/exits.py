"""The exit codes of all commands. They match Consul's wherever Consul defines one."""

from __future__ import annotations

OK = 0
FAILED = 1
NO_MATCH = CHILD_FAILED = DENIED = DIFFERENT = UNHEALTHY = 2
INTERRUPTED = 130
BROKEN_PIPE = 141
NO_COMMAND = 127

EXIT_CODES = {
    OK: "success",
    FAILED: "the command failed, or the command line or the configuration is invalid; the reason is on standard error",
    NO_MATCH: "members, query execute, explain: none; lock: program failed; acl explain: denied; move, status, -wait: findings",
    NO_COMMAND: "the command is missing or unknown",
    INTERRUPTED: "interrupted by Ctrl-C (128 + SIGINT); an agent that left gracefully exits 0",
    BROKEN_PIPE: "the output pipe was closed (128 + SIGPIPE)",
}
