"""Validates the web console's settings: the ``ui_config`` block and its old names."""

import re

from rostra.config.keys import SETTINGS
from rostra.config.merged import Merged
from rostra.config.raw_values import Diagnostics
from rostra.config.rows.listeners import OLD_CONSOLE_NAMES
from rostra.config.values import shown

PATH, DASHBOARDS = "ui_config.content_path", "ui_config.dashboard_url_templates"
_CONTENT_PATH = re.compile(r"[A-Za-z0-9_/-]*")
_API_PREFIXES = ("/v1/", "/dns-query/")


def resolve_console(merged: Merged, diagnostics: Diagnostics) -> None:
    """Normalizes the console's URL path to start and end with one slash, and validates it and the dashboard URLs."""
    for old, new in OLD_CONSOLE_NAMES.items():
        if old in merged.given and new not in merged.given:
            merged.derive(new, merged.values[old], merged.origins[old])
    text = merged.values[PATH]
    path = re.sub("/+", "/", f"/{text}/")
    if not _CONTENT_PATH.fullmatch(text):
        diagnostics.problem(merged.origin(PATH), f"{PATH}: {shown(text)} may contain only letters, digits, -, _ and /")
    elif path.startswith(_API_PREFIXES):
        diagnostics.problem(merged.origin(PATH), f"{PATH}: {shown(text)} conflicts with an API path")
    merged.derive(PATH, SETTINGS[PATH].default if path == "/" else path, merged.origins[PATH])
    for name, url in merged.values[DASHBOARDS].items():
        if not url.startswith(("http://", "https://")):
            diagnostics.problem(merged.origin(DASHBOARDS), f"{DASHBOARDS}: {name}: {shown(url)} must start with http:// or https://")
