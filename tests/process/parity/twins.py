"""Two agents with the same data, except for the IDs and indexes that each has chosen."""

import copy
import json
import re
from dataclasses import replace
from random import Random
from typing import Any, Final

from .contract import copy_of, set_fields
from .values import UUID
from .wire import Agent, Http, Reply

NODE: Final = "twin"
ANY_UUID: Final = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE)
_FIXED_UUID: Final = re.compile("-0000-[04]000-[08]000-")
"""Matches the IDs that a test has chosen, and the built-in ones."""
_OWN: Final = re.compile(".*(Index|Time)|Hash|CompleteFrom|LastContact|Fingerprint|Bytes")
"""The JSON fields whose values each agent chooses."""
_WITH_UNKNOWN_IDS: Final = ("/v1/event/list", "/v1/acl/invitations")
"""Lists with random IDs that not every write returns."""


class Twins:
    """``first`` gets its writes by gRPC, and ``second`` by HTTP. Requests are drawn with the IDs and indexes of ``first``."""

    def __init__(self, first: Agent, second: Agent, random: Random) -> None:
        self.first = first
        self.second = second
        self.random = random
        self._at_second: dict[Any, Any] = {}
        self._at_first: dict[Any, Any] = {}

    def through(self, first: Agent, second: Agent) -> Twins:
        """Returns the twins for other agents of the same two clusters."""
        others = copy.copy(self)
        others.first = first
        others.second = second
        return others

    def equate(self, first: Any, second: Any) -> None:
        """Records that two values have the same meaning."""
        self._at_second[first] = second
        self._at_first[second] = first
        if isinstance(first, str):
            self._at_second[first.upper()] = second.upper()
            self._at_first[second.upper()] = first.upper()

    def learn(self, first: Any, second: Any) -> bool:
        """Equates two values if both are new random IDs."""
        are_new = all(
            ANY_UUID.fullmatch(str(each)) and each not in self._at_second and not _FIXED_UUID.search(each) for each in (first, second)
        )
        if are_new:
            self.equate(first, second)
        return are_new

    def for_second(self, value: Any) -> Any:
        return self._at_second.get(value, value)

    def request_for_second(self, request: Any) -> Any:
        request = copy_of(request)
        for message, field in list(set_fields(request)):
            value = getattr(message, field.name)
            if field.type == field.TYPE_STRING and field.is_repeated:
                value[:] = [self.for_second(item) for item in value]
            elif field.type == field.TYPE_STRING or field.name.endswith("index"):
                setattr(message, field.name, self.for_second(value))
        return request

    def send_to_second(self, request: Http, token: str | None = None) -> Reply:
        """Returns the response with the IDs of the first agent."""
        reply = self.second.send(request, self.for_second(token))
        for name, value in reply.headers.items():
            if name == "X-Rostra-Reason":
                reply.headers.replace_header(name, self._with_first_ids(value))
        return replace(reply, content=self._with_first_ids(reply.text).encode())

    def _with_first_ids(self, text: str) -> str:
        return ANY_UUID.sub(lambda found: self._at_first.get(found[0], found[0]), text)

    def write(self, route: str, body: Any = None) -> Any:
        """Makes the same HTTP request at both, and returns the result of the first."""
        other_route = ANY_UUID.sub(lambda found: self.for_second(found[0]), route)
        first, second = self.first.send(Http(route, body=body)), self.second.send(Http(other_route, body=body))
        assert first.status == second.status == 200, (route, first.text, second.text)
        if isinstance(first.body, dict):
            for name, value in first.body.items():
                self.learn(value, second.body[name])
        return first.body

    def state(self, path: str) -> tuple[Any, Any]:
        """Reads a path at both, in a form that can be compared."""
        found = [_masked(self.first.get(path)), _masked(self.send_to_second(Http(f"GET {path}")).body)]
        if path in _WITH_UNKNOWN_IDS:
            found = [[{**record, "ID": ""} for record in each] for each in found]
        first, second = (sorted(each, key=json.dumps) if isinstance(each, list) else each for each in found)
        return first, second

    def pick(self, *choices: Any) -> Any:
        return self.random.choice(choices)

    def some_id(self, path: str, name: str = "ID") -> str:
        """Returns the ID of a listed record that the run may change."""
        records = sorted((each for each in self.first.get(path) if not is_permanent(each)), key=lambda each: each["CreateIndex"])
        return self.random.choice(records)[name] if records else UUID

    def modify_index(self, path: str) -> int:
        """Returns the index of the first record at a path, or 0."""
        first, second = (re.search(r'"ModifyIndex": (\d+)', json.dumps(agent.get(path))) for agent in (self.first, self.second))
        if not (first and second):
            return 0
        self.equate(int(first[1]), int(second[1]))
        return int(first[1])


def is_permanent(record: dict[str, Any]) -> bool:
    """Whether an ACL record is built in, or gives the run its access."""
    is_built_in = record.get("ID", record.get("AccessorID", "")).startswith("00000000")
    return is_built_in or record.get("SecretID", "").startswith("aaaaaaaa") or record.get("Name") == "narrow"


def _masked(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: bool(item) if _OWN.fullmatch(key) and key != "LockIndex" else _masked(item) for key, item in sorted(value.items())}
    return [_masked(item) for item in value] if isinstance(value, list) else value
