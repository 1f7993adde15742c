"""A catalog that serves blocking queries."""

import asyncio

from .small_agent import Request, SmallAgent, answer


def instance(name: str, status: str = "passing", weight: int = 1, output: str = "") -> dict[str, object]:
    check = {"CheckID": "c", "Name": "c", "Node": "n", "ServiceID": name, "Status": status, "Output": output}
    service = {"Service": "web", "ID": name, "Address": "", "Port": 80, "Tags": None, "Meta": None}
    weights = {"Passing": weight, "Warning": 0}
    return {"Node": {"Node": "n", "Address": "10.0.0.1"}, "Service": {**service, "Weights": weights}, "Checks": [check]}


class Catalog:
    """Answers blocking queries as an agent does."""

    def __init__(self, agent: SmallAgent) -> None:
        self._changed = asyncio.Condition()
        self.index = 10
        self.found: list[dict[str, object]] = []
        agent.reply = self._reply

    async def set(self, *found: dict[str, object], index: int = 0) -> None:
        async with self._changed:
            self.index, self.found = index or self.index + 1, [*found]
            self._changed.notify_all()

    async def _reply(self, request: Request) -> bytes:
        async with self._changed:
            await self._changed.wait_for(lambda: int(request.query.get("index", "0")) != self.index)
            return answer(self.found, index=self.index)
