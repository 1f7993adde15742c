"""An agent with prepared responses."""

import json
from types import SimpleNamespace
from typing import Any


class Agent:
    """Gives these responses in order."""

    def __init__(self, *responses: dict[str, Any] | Exception) -> None:
        self._responses = iter(responses)

    def get(self, *arguments: object) -> dict[str, Any]:
        if isinstance(response := next(self._responses), Exception):
            raise response
        return response

    def request(self, *arguments: object, **options: object) -> SimpleNamespace:
        return SimpleNamespace(body=json.dumps(self.get()))
