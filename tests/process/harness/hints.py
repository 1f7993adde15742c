"""Reads the metric that shows whether a gateway uses hints."""

import re

import httpx

from .deployment import HOST


def saved_reads(node, reused):
    port = node.metrics_ports.get("gateway") or node.metrics_ports["agent"]
    found = re.search(
        rf'rostra_hinted_reads_total{{reused="{reused}"}} (\S+)', httpx.get(f"http://{HOST}:{port}/metrics", trust_env=False).text
    )
    return float(found[1]) if found else 0
