"""An agent with prepared responses."""

from __future__ import annotations

import json
from types import SimpleNamespace
from typing import Any


class Agent:
    """Gives these answers in order."""

    def __init__(self, *answers: dict[str, Any] | Exception) -> None:
        self._answers = iter(answers)

    def get(self, *arguments: object) -> dict[str, Any]:
        if isinstance(answer := next(self._answers), Exception):
            raise answer
        return answer

    def ask(self, *arguments: object, **options: object) -> SimpleNamespace:
        return SimpleNamespace(body=json.dumps(self.get()))
