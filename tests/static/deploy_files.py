"""Reads the files in ``deploy``."""

from functools import cache
from pathlib import Path
from typing import Any

import yaml

DEPLOY = Path(__file__).parents[2] / "deploy"
SPLIT = DEPLOY / "docker" / "compose-services.yaml"


@cache
def documents(file: Path) -> list[Any]:
    return list(yaml.safe_load_all(file.read_text()))
