"""What ``report.py`` runs, in order: the scripts of each topic with their arguments, at length and in brief, and which rows say most."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

FLEET: Final = "README"
PARTS: Final = "parts"
"""The published pages. Each is made from the samples of one run, which are beside it."""


@dataclass(frozen=True)
class Topic:
    """``full`` and ``quick`` are commands. ``headlines`` are the rows that README.md shows, with its names for them."""

    key: str
    title: str
    full: Sequence[str]
    quick: Sequence[str]
    headlines: Mapping[str, str] = field(default_factory=dict)
    page: str = PARTS


TOPICS: Final = (
    Topic(
        "fleet",
        "Requests",
        ["fleet.py"],
        ["fleet.py -rounds 2 -seconds 1"],
        {
            "the mix": "a fleet's mix of DNS, health, watches, keys, renewals and transactions",
            "rate: keys": "reads of 100,000 different keys at one server",
            "rate: DNS": "DNS questions for 3,000 different services at one server",
            "rate: DNS of a popular service": "DNS questions for one service of 20 instances",
            "rate: health of 500 changing instances": "health of 500 instances, with 50 changes a second",
        },
        page=FLEET,
    ),
    Topic(
        "agents",
        "Many agents, simulated",
        ["many_agents.py"],
        ["many_agents.py -agents 1200 -seconds 4.5"],
        page=FLEET,
    ),
    Topic(
        "watches",
        "Watches",
        ["http_watchers.py", "http_watchers.py -of key", "many_watches.py", "xds.py"],
        ["http_watchers.py -rounds 2", "http_watchers.py -rounds 2 -of key", "many_watches.py", "xds.py -moves 30 -changes 2"],
    ),
    Topic("keys", "Many keys", ["keys_many.py"], ["keys_many.py -keys 100000"]),
    Topic("dns", "Freshness of DNS", ["dns_freshness.py"], ["dns_freshness.py -rounds 2 -changes 10"]),
    Topic(
        "writes",
        "Registrations",
        ["registrations.py"],
        ["registrations.py -rounds 2 -seconds 1"],
    ),
    Topic(
        "log",
        "The replicated log",
        ["consensus.py"],
        ["consensus.py -only load -servers 3 -rounds 2 -seconds 1.5", "consensus.py -only failover -rounds 2"],
    ),
    Topic(
        "clusters",
        "Clusters: failover, detection in DNS, 10,000 nodes",
        ["clusters.py"],
        ["clusters.py -rounds 1 -rest 3"],
    ),
    Topic(
        "detection",
        "Failure detection",
        ["gossip_detection.py"],
        ["gossip_detection.py -rounds 1"],
    ),
    Topic(
        "start",
        "Start, memory and rest",
        ["one_node.py"],
        ["one_node.py -rounds 2 -idle 3"],
    ),
    Topic("snapshots", "Backup and restore", ["snapshot.py"], ["snapshot.py -nodes 500 -rounds 3"]),
    Topic("checks", "Health checks", ["checks.py"], []),
    Topic("packets", "One member of a large pool", ["gossip_udp.py"], []),
    Topic(
        "gossip",
        "Gossip, simulated",
        ["gossip_simulation.py -members 100 300 1000 3000 10000 -crashes 3 -minutes 0.5 -no-lifeguard -seed 1"],
        ["gossip_simulation.py -members 30 100 300 -crashes 3 -minutes 0.5 -no-lifeguard -seed 1"],
    ),
    Topic(
        "raft",
        "Raft, simulated",
        ["consensus_simulation.py -seed 1"],
        ["consensus_simulation.py -voters 3 5 9 15 -crashes 5 -seed 1"],
    ),
)

CAUSES: Final = {
    r", (catalog|agent), ": "each write passes gateway, catalog and log in Python: processor time, of which Consul needs less",
    r"in flight$": "a skeleton of gRPC and LMDB without any Raft does less than three times as much here; see docs/design/consensus.md",
    r"watchers (of one key )?woken: last answer": "thousands of answers are written one after the other by one loop",
}
"""Why a row falls short of what is wanted, by a regular expression of its name."""
