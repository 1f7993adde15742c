"""Runs the driver of the local role."""

import asyncio
import contextlib
import random
from collections.abc import AsyncGenerator
from pathlib import Path

from rostra.common.model.catalog import Check, CheckDefinition, Node
from rostra.local.core import Definitions, LocalState
from rostra.local.driver import LocalDriver
from rostra.local.storage import LocalStore
from rostra.local.ttl_states import TtlStates

from .push_bench import Cluster


def ttl(name: str, seconds: float = 100.0, service_id: str = "") -> Check:
    return Check("", name, name, service_id=service_id, definition=CheckDefinition(ttl_s=seconds))


class Life:
    """One run of the local role on ``directory``."""

    def __init__(self, directory: Path, wall: float, definitions: Definitions, *, with_scripts: bool, is_moving: bool = False) -> None:
        self.cluster = Cluster()
        self.driver = LocalDriver(
            state=LocalState(Node("n1", "127.0.0.1")),
            store=LocalStore(directory),
            ttl_states=TtlStates(directory / "ttl"),
            reader=self.cluster,
            writer=self.cluster,
            rng=random.Random(1),
            check_update_interval_s=300.0,
            wall=lambda: wall,
        )
        self.driver.load(definitions, with_scripts=with_scripts, is_moving=is_moving)

    @property
    def statuses(self) -> dict[str, str]:
        return {check_id: check.status.value for check_id, check in self.driver.state.checks().items()}

    @property
    def outputs(self) -> list[str]:
        """As the catalog has them."""
        return [check.output for check in self.cluster.catalog.checks.values()]


@contextlib.asynccontextmanager
async def living(
    directory: Path, *, wall: float = 1000.0, definitions: Definitions | None = None, with_scripts: bool = True, is_moving: bool = False
) -> AsyncGenerator[Life]:
    life = Life(directory, wall, definitions or Definitions(), with_scripts=with_scripts, is_moving=is_moving)
    task = asyncio.create_task(life.driver.run())
    try:
        yield life
    finally:
        task.cancel()
        await asyncio.wait([task])
        life.driver.close()
