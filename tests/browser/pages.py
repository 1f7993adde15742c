"""The pages of the web console, and a narrow screen."""

PAGES = (
    "", "dc1/now", "dc1/services", "dc1/services/web", "dc1/services/web/instances/app-3/web-3", "dc1/nodes", "dc1/nodes/app-1",
    "dc1/changes", "dc1/cluster", "dc1/status", "dc1/members", "dc1/map", "dc1/kv", "dc1/kv/config/web/limits.json", "dc1/locks", "setting",
)  # fmt: skip
NARROW = 320
"""Pixels: WCAG 2.2, 1.4.10."""
