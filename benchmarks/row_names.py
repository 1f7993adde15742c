"""The names of the report's parts, and of the rows that several modules refer to."""

from typing import Final

OPEN: Final = "HTTP and DNS without ACLs"
GUARDED: Final = "HTTP and DNS with ACLs"
GRPC: Final = "gRPC and node lookups"
ETCD: Final = "KV store compared with etcd"
LARGE: Final = "large data set"
LAYOUTS: Final = "process layouts"
PARTS: Final = {"open": OPEN, "guarded": GUARDED, "grpc": GRPC, "layouts": LAYOUTS, "etcd": ETCD, "large": LARGE}
"""By the argument of ``-parts``."""

LONGEST_TURN: Final = "longest event loop stall"

ONE_PROCESS: Final = "one process"
PAIRED: Final = "consensus and catalog together"
SEPARATE: Final = "separate processes"
CONTAINERS: Final = "five containers"
REPLICA: Final = "replica"
RATE: Final = "throughput"
CPU_TIME: Final = "CPU time per request"
LATENCY: Final = "p99 latency"
FOOTPRINT: Final = "idle"


def layout_row(layout: str, name: str, measure: str = RATE) -> str:
    """Returns the name of a row in the part ``LAYOUTS``."""
    return f"{layout}: {name}: {measure} vs. Consul"


GUARDED_ROWS: Final = (
    "KV read, server",
    "KV prefix read, server",
    "first health read, server",
    "KV read, via client",
    "first health read, via client",
    "first health read, via client, sequential",
    "KV write, via client, isolated",
    "repeated health read, server",
    "mixed workload, cold",
    "mixed workload, warm",
    "KV read, via client, sequential",
    "client agent: idle CPU time",
    "client agent: startup CPU time",
    "`members` command",
    "`kv get` command",
    "health, 500 changing instances",
    "DNS, hot service",
)
"""The part with ACLs has these rows, and those that match ``report.ALSO_GUARDED``."""

FAILURE_COUNTS: Final = (
    "backup: failed reads",
    "restore: failed reads",
    "failed list requests",
    "three servers: elections",
    "three servers: failed requests",
)
"""A run fails unless these rows are 0."""
