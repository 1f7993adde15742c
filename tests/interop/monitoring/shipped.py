"""What deploy/monitoring and its guide contain."""

import json
import re
from pathlib import Path
from typing import Final

import yaml

ROOT: Final = Path(__file__).parents[3]
ALERTS: Final = ROOT / "deploy/monitoring/alerts.yaml"
GUIDE: Final = "docs/guides/operate/monitoring.md"
RULES: Final = {rule["alert"]: rule for group in yaml.safe_load(ALERTS.read_text())["groups"] for rule in group["rules"]}
DASHBOARD: Final = json.loads(ALERTS.with_name("dashboard.json").read_text())


def first_block(language: str) -> str:
    """The guide's first block in that language."""
    return str(re.findall(rf"(?s)```{language}\n(.*?)```", (ROOT / GUIDE).read_text())[0])
