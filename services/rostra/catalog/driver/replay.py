"""Builds the catalog's state from a log once, for a server whose catalog role has not started. Nothing is published to watchers."""

from collections.abc import AsyncIterable
from typing import NamedTuple

from rostra.catalog.core.snapshot import Loader, empty_state
from rostra.catalog.core.state import CatalogState
from rostra.catalog.driver.driver import UnknownCommand, decode_entry
from rostra.common.model.consensus import AttachEvent, CommittedEntry, Entries, SnapshotData, SnapshotStart
from rostra.errors import BadRequest, Unsupported


class Replayed(NamedTuple):
    """The result of a replay. ``is_empty`` says that the log has never contained a command."""

    state: CatalogState
    is_empty: bool


async def replay(events: AsyncIterable[AttachEvent]) -> Replayed:
    """Applies the snapshot and the entries in ``events``. Raises ``Conflict`` for a corrupt snapshot, and ``Unsupported`` for a command of
    a later version."""
    state, loader, has_commands = CatalogState(), Loader(), False
    async for event in events:
        match event:
            case SnapshotStart():
                state = empty_state(event.last_index, event.last_term, event.time_ns)
            case SnapshotData():
                loader.feed(event.data)
                while loader.step():
                    pass
                if event.last and not loader.is_empty:
                    state, has_commands = loader.finish(), True
            case Entries():
                for entry in event.entries:
                    _apply(state, entry)
                    has_commands |= bool(entry.data)
            case _:
                pass  # requests for a snapshot are ignored
    return Replayed(state, is_empty=not has_commands)


def _apply(state: CatalogState, entry: CommittedEntry) -> None:
    if not entry.data:
        state.skip(entry.index, entry.term, entry.time_ns)
        if entry.date_ns is not None:
            state.set_date(entry.date_ns)
        return
    try:
        request_id, command, _ = decode_entry(entry)
    except UnknownCommand as error:
        raise Unsupported(str(error)) from None
    if isinstance(command, BadRequest):
        state.refuse(entry.index, entry.term, entry.time_ns, command, request_id)
    else:
        state.apply(entry.index, entry.term, entry.time_ns, command, request_id)
