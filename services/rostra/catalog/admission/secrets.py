"""Keeps the secrets of the cluster in the log. The files of each node follow them."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from rostra.catalog.serving.parts import CatalogParts
from rostra.common.model.access import SetSecrets
from rostra.common.model.admission import Heritage
from rostra.common.model.consistency import Consistency
from rostra.errors import RostraError

log = logging.getLogger("rostra.catalog")

TRY_AGAIN_S: Final = 0.25


class SecretsKeeper:
    """``on_disk`` returns the secrets in the files of this server."""

    def __init__(self, parts: CatalogParts, on_disk: Callable[[], Heritage]) -> None:
        self._parts = parts
        self._on_disk = on_disk

    async def run(self) -> None:
        """The leader brings its files into the log, which is refused until all servers have version 0.4."""
        parts = self._parts
        while parts.driver.state.store.access.heritage is None:
            if (leadership := parts.leadership.current).is_leader:
                try:
                    await parts.reads.wait_until_fresh(Consistency.DEFAULT)
                    if parts.driver.state.store.access.heritage is None:
                        first = self._on_disk()
                        await parts.writes.write(SetSecrets(replace(first, epoch=first.epoch + 1)), only_in_term=leadership.term)
                except RostraError as error:
                    log.debug("the secrets cannot be stored yet", extra={"reason": error})
            await asyncio.sleep(TRY_AGAIN_S)
