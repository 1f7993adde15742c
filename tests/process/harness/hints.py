"""Reads the metric that shows whether a gateway uses hints."""

import re

import httpx

from .deployment import HOST


def saved_reads(node, reused):
    port = node.metrics_ports.get("gateway") or node.metrics_ports["agent"]
    return saved_reads_at(f"{HOST}:{port}", reused)


def saved_reads_at(address, reused):
    found = re.search(
        rf'rostra_hinted_reads_total{{reused="{reused}"}} (\S+)', httpx.get(f"http://{address}/metrics", trust_env=False).text
    )
    return float(found[1]) if found else 0
