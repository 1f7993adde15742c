"""The exit codes of all commands. They match Consul's wherever Consul defines one."""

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

NEGATIVE_RESULTS = {
    "acl explain": "the request is denied",
    "explain": "no instance is in DNS, or the DNS query failed",
    "lock -child-exit-code": "the child process failed",
    "members": "no member matches",
    "move check": "something would be rejected or lost, or there are other datacenters",
    "move diff": "a record differs, or cannot be compared",
    "operator autopilot state -wait": "it is not safe to restart the next server",
    "query execute": "no healthy instance was found",
    "status": "the node is unhealthy, or could not be fully checked",
}
"""The meaning of exit code 2 for each command that uses it."""
