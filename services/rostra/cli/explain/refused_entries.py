"""Fetches and formats the registrations that the agent could not write to the catalog, for ``rostra explain``."""

from collections.abc import Mapping, Sequence
from typing import Final

from rostra.cli.http_api import NOT_FOUND, Api, Refused
from rostra.cli.output import print_error

MAX_SHOWN: Final = 10
NOT_SERVED: Final = 501


def refused_entries(api: Api, service: str) -> Sequence[Mapping[str, str]]:
    """Returns the refused registrations that concern the service. A replica, which is a gateway without a node, has none."""
    try:
        return list(api.get("/v1/agent/refused", "listing rejected registrations", list, {"service": service}, hints=False))
    except Refused as error:
        if error.code not in (NOT_FOUND, NOT_SERVED):
            print_error(f"It is unknown whether the agent has instances that it could not register: it returned status {error.code}.")
        return []


def refusals_text(entries: Sequence[Mapping[str, str]]) -> str:
    """Returns one line for each entry, followed by each distinct piece of advice."""
    lines = [f"This agent could not register {_name(entry)}: {entry['Reason']}" for entry in entries[:MAX_SHOWN]]
    if len(entries) > MAX_SHOWN:
        lines.append(f"-format=json lists {len(entries) - MAX_SHOWN} more.")
    lines += dict.fromkeys(entry["Advice"] for entry in entries if entry["Advice"])
    return "".join(f"{line}\n" for line in lines)


def _name(entry: Mapping[str, str]) -> str:
    owner = f'instance "{entry["ServiceID"]}"' if entry["ServiceID"] else "its node"
    name = f'check "{entry["CheckID"]}" of {owner}' if entry["CheckID"] else owner
    return f"{name}, from {entry['Source']}" if entry["Source"] else name
