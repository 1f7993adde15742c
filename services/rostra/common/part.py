"""The base class of the auxiliary components that a process runs beside its roles. It implements ``rostra.agent.process.Role``."""

from collections.abc import Mapping


class Part:
    """A component that by default is always ready, does nothing on start and stop, and has no statistics."""

    @property
    def ready(self) -> bool:
        return True

    async def start(self) -> None:
        pass

    async def stop(self) -> None:
        pass

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        return {}
