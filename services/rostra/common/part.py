"""The base of the parts that a process runs beside its roles (``rostra.agent.process.Role``)."""

from collections.abc import Mapping


class Part:
    """By default a part is always ready, opens and closes nothing, and has no numbers."""

    @property
    def ready(self) -> bool:
        return True

    async def start(self) -> None:
        pass

    async def stop(self) -> None:
        pass

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        return {}
