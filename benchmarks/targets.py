"""What rostra aims at. ``TARGETS`` are ratios to each row's baseline: at least these for rates, and at most for all else."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

OPEN: Final = "HTTP and DNS without ACLs"
GUARDED: Final = "HTTP and DNS with ACLs"
GRPC: Final = "gRPC and node lookups"
ETCD: Final = "KV store compared with etcd"
LARGE: Final = "large data set"
LAYOUTS: Final = "process layouts"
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


_ALWAYS: Final = {
    "first list, nodes, server": 1.0,
    "first list, checks, server": 1.0,
    "first list, service names, server": 1.0,
    "first list, large service, server": 1.1,
    "first list, all keys, server": 1.3,
    "KV read, server": 0.8,
    "KV prefix read, server": 1.0,
    "first health read, server": 0.7,
    "KV read, via client": 0.85,
    "first health read, via client": 0.75,
    "first health read, via client, sequential": 1.8,
    "KV write, via client, isolated": 2.3,  # nine tenths of 2.55, the middle of the measured 2.2 to 2.9
    "repeated health read, server": 0.3,  # a kept response costs 0.22, and one that is rendered anew 0.35 or more
    "mixed workload, cold": 1.3,
    "mixed workload, warm": 0.5,
    "KV read, via client, sequential": 2.1,
    "client agent: idle CPU time": 0.8,
    "client agent: startup CPU time": 5.0,
    "`members` command": 1.4,
    "`kv get` command": 1.4,
}

TARGETS: Final[Mapping[str, Mapping[str, float]]] = {
    OPEN: {
        "first DNS query, server": 0.8,
        "first DNS query, via client": 0.7,
        "DNS, 3,000 services, cold": 1.0,
        "DNS, 3,000 services, warm": 1.0,
        **_ALWAYS,
    },
    GUARDED: {"health, 500 changing instances": 17.0, "DNS, hot service": 6.7, **_ALWAYS},
    GRPC: {
        "400 gRPC watchers: CPU time": 0.3,
        "400 gRPC watchers, replica: server CPU time": 3.0,
        "400 gRPC key watchers, replica: server CPU time": 3.0,
        "repeated `ListNodes` with changes": 1.0,
        "repeated `ListServiceInstances` with changes": 1.0,
        "repeated `ListChecks` with changes": 1.2,
        "first node lookup, via client": 1.0,
        "unknown node lookup, via client": 1.0,
        "first node lookup, replica: server CPU time": 0.5,
        "`DnsService.Query`, via client": 3.5,
        "`GetKeys`, server": 2.6,
        "`UpdateTtl`, same status, via client": 1.5,
        "`UpdateTtl`, new status, via client": 1.5,
        "`RegisterService`, via client": 1.3,
    },
    LAYOUTS: {},
    ETCD: {},
    LARGE: {
        "restore: CPU time": 1.3,
        "restore: elapsed time": 1.5,
        "idle CPU time": 1.5,
        "large service: slower of the second and third read": 1.0,
    },
}
"""By part, and by the name of the row."""

LIMITS: Final[Mapping[str, Mapping[str, float]]] = {
    OPEN: {},
    GUARDED: {},
    GRPC: {"5,000 gRPC watchers, replica: memory per watcher": 100.0, "5,000 gRPC key watchers, replica: memory per watcher": 100.0},
    LAYOUTS: {},
    ETCD: {},
    LARGE: {
        "during a backup: health read slowdown": 2.0,
        "backup: failed reads": 0.0,
        "restore: failed reads": 0.0,
        "failed list requests": 0.0,
        LONGEST_TURN: 150.0,
        "three servers: elections": 0.0,
        "three servers: failed requests": 0.0,
    },
}
"""The highest values of rostra's own figures. A run fails if it is above a limit of 0."""
