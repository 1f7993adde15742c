"""``Command``: the union of all commands in the replicated log, each of which changes the catalog."""

from msgspec import Struct

from rostra.common.model.access import AccessCommand
from rostra.common.model.autopilot import AutopilotChange
from rostra.common.model.catalog import CoordinateUpdate, Deregistration, Registration, RestorePart
from rostra.common.model.check_kinds import NO_DEFINITION as NO_DEFINITION
from rostra.common.model.check_kinds import CheckDefinition as CheckDefinition
from rostra.common.model.key_history import HistoryChange
from rostra.common.model.keys import KeyOperation, Transaction
from rostra.common.model.links import RemoveLink, SetLink
from rostra.common.model.queries import RemoveQuery, SetQuery
from rostra.common.model.sessions import CreateSession, DestroySession


class CommandGroup(Struct, frozen=True):
    """Several commands that are applied atomically, at one log index."""

    commands: tuple[Registration | Deregistration | CreateSession, ...]
    aligns_indexes: bool = False
    """Set only in an empty group: see ``CatalogState.needs_alignment``."""


class RaiseIndexes(Struct, frozen=True):
    """Skips to ``lowest_index``, and makes the index of this entry the lowest lock index of later holders."""

    lowest_index: int


type Command = (
    Registration
    | Deregistration
    | CommandGroup
    | AutopilotChange
    | RestorePart
    | RaiseIndexes
    | CoordinateUpdate
    | KeyOperation
    | Transaction
    | CreateSession
    | DestroySession
    | AccessCommand
    | SetQuery
    | RemoveQuery
    | HistoryChange
    | SetLink
    | RemoveLink
)
