"""Compares a gRPC response with the JSON of an HTTP response, field by field."""

import json
import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from itertools import groupby
from typing import Any, Final

from google.protobuf.descriptor import FieldDescriptor

from .contract import is_map, name_of, set_fields
from .exclusions import NOT_COMPARED
from .json_form import ABSENT, JSON_TEXTS, from_json, look_up
from .twins import Twins

CLOCKS: Final = re.compile(r".*\.(now_ms|reaches_ms|ends_in_ms|stable_since_ns|per_step|last_contact_ns)|HistoryStep.time_ms")
"""Fields that depend on the moment of the read. Both sides must have a value, or neither."""
THINNED: Final = "GetServiceHistoryResponse.steps"
"""The moment of the read decides which older items are kept, so only the newest is compared."""
_OWN: Final = re.compile(
    r".*(\.index|create_index|modify_index|time_ns|expires_ns|renewed_ns|\.text|\.invitation|fingerprint|epoch|cluster_file)|SecretDates.*"
)
"""The same for fields whose values each twin chooses."""
_SORTED_BY: Final = {
    "ListNodesResponse.nodes": lambda each: [each["Node"]],
    "ListNodeServicesResponse.services": lambda each: [each["ID"]],
    "ListChecksResponse.checks": lambda each: [each["Node"], each["CheckID"]],
    "ListServiceInstancesResponse.instances": lambda each: [each["Node"]["Node"], each["Service"]["ID"]],
    "WatchServiceInstancesResponse.instances": lambda each: [each["Node"]["Node"], each["Service"]["ID"]],
}
"""gRPC sorts these without regard to letter case, and HTTP puts capital letters first."""


@dataclass
class Results:
    """One comparison. ``twins`` is set if the responses come from different agents."""

    request: Any
    unshown: Collection[str]
    twins: Twins | None
    is_restricted: bool
    """Whether the token lacks some permissions."""
    compared: set[str] = field(default_factory=set)
    """The fields for which HTTP had a value."""
    _is_by_distance: bool = False

    def differences(self, message: Any, record: Any) -> Iterator[str]:
        kind = message.DESCRIPTOR
        self._is_by_distance |= getattr(message, "sorted", False)
        if kind.name == "HeaderValues":
            record = {"values": record}
        for each in kind.fields:
            name, ours = name_of(each), getattr(message, each.name)
            if name in NOT_COMPARED or name in self.unshown:
                continue
            theirs = look_up(each, record)
            if name == "Check.output" and getattr(self.request, "without_check_outputs", False):
                theirs = ""
            if theirs is not ABSENT:
                self.compared.add(name)
                yield from self._of_field(each, ours, theirs)
            elif not kind.name.endswith(("Response", "ReadMeta")):  # a record omits only empty fields
                yield from self._of_field(each, ours, None)

    def _of_field(self, kind: FieldDescriptor, ours: Any, theirs: Any) -> Iterator[str]:
        name = name_of(kind)
        if theirs is None:
            if ours.ByteSize() if kind.message_type and not kind.is_repeated else ours:
                yield f"{name}: {ours!r:.100} only by gRPC"
        elif CLOCKS.fullmatch(name):
            if bool(ours) != bool(from_json(kind, theirs)):
                yield f"{name}: {ours} by gRPC, {theirs} by HTTP"
        elif name == THINNED:
            yield from self._of_value(kind, ours[-1], theirs[-1])
        elif not kind.is_repeated:
            yield from self._of_value(kind, ours, theirs)
        elif len(ours) != len(theirs) or (is_map(kind) and set(ours) != set(theirs)):
            yield f"{name}: {len(ours)} items by gRPC, {len(theirs)} by HTTP: {ours!r:.100} and {theirs!r:.100}"
        elif is_map(kind):
            for key in ours:
                yield from self._of_value(kind.message_type.fields_by_name["value"], ours[key], theirs[key])
        else:
            if name == "ExecuteQueryResponse.instances":  # in random order
                ours = sorted(ours, key=lambda each: (each.node.name, each.service.id))
                theirs = sorted(theirs, key=lambda each: (each["Node"]["Node"], each["Service"]["ID"]))
            if keys_of := _SORTED_BY.get(name):
                # A list by distance keeps the order of its nodes, so only the entries of each node are sorted.
                runs = [list(run) for _, run in groupby(theirs, lambda each: keys_of(each)[0])] if self._is_by_distance else [theirs]
                theirs = [each for run in runs for each in sorted(run, key=lambda each: [key.lower() for key in keys_of(each)])]
            for items in zip(ours, theirs, strict=True):
                yield from self._of_value(kind, *items)

    def _is_narrowed(self) -> bool:
        selectors = ("tags", "passing_only", "node_meta", "filter", "node", "id")
        return self.is_restricted or any(each.name in selectors for _, each in set_fields(self.request))

    def _of_value(self, kind: FieldDescriptor, ours: Any, theirs: Any) -> Iterator[str]:
        if kind.message_type:
            yield from self.differences(ours, theirs)
            return
        name, theirs = name_of(kind), from_json(kind, theirs)
        if name in JSON_TEXTS:
            ours, theirs = ({key: value for key, value in each.items() if value} for each in (json.loads(ours or "{}"), theirs))
        elif self.twins and _OWN.fullmatch(name):
            ours, theirs = bool(ours), bool(theirs)
        elif self.twins and name in ("OperationError.message", "PutKeyResponse.reason"):  # these quote indexes
            ours, theirs = (re.sub(r"\b\d+\b|[^ -~]", "?", each.lower()) for each in (ours, theirs))
        elif name == "ReadMeta.index" and self._is_narrowed():  # each API has its own index for a selection
            ours, theirs = bool(ours), bool(theirs)
        elif name == "ReadMeta.may_hide" or name == "ListNodeCoordinatesResponse.may_hide":  # HTTP may know that nothing is hidden
            theirs = theirs or (ours and self.is_restricted)
        if ours != theirs and not (self.twins and self.twins.learn(ours, theirs)):
            yield f"{name}: {ours!r:.100} by gRPC, {theirs!r:.100} by HTTP"
