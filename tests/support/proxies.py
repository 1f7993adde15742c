"""The user's proxy variables, which ``tests/conftest.py`` has removed. Only commands that download packages get them."""

import json
import os


def with_proxies() -> dict[str, str]:
    """Returns the environment for such a command."""
    return {**os.environ, **json.loads(os.environ.get("PROXIES_FOR_DOWNLOADS", "{}"))}
