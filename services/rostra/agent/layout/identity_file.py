"""``ROLE.identity`` in the data directory: what gossip has last told a process about its node."""

from __future__ import annotations

from pathlib import Path

import msgspec

from rostra.agent.config import Settings
from rostra.agent.config.roles import WITHOUT_DOOR
from rostra.agent.layout.identity_rules import NodeFacts
from rostra.agent.tokens import AgentTokens


def stored_facts(file: Path) -> NodeFacts | None:
    """Returns None if the file is missing or corrupt."""
    try:
        return msgspec.json.decode(file.read_bytes(), type=NodeFacts)
    except (OSError, ValueError, msgspec.DecodeError):
        return None


def usable_facts(file: Path, settings: Settings) -> NodeFacts | None:
    """As ``stored_facts``, but also returns None if it is not safe to start from the file."""
    folder = file.parent
    if (facts := stored_facts(file)) is None:
        return None
    try:
        shares_folder = settings.roles.gossip[0].startswith("unix:") and (folder / "gossip.lock").exists()
        if shares_folder and (folder / "node-id").read_text().strip() != facts.identity.id:
            return None
    except (OSError, ValueError):
        return None
    if "consensus" in settings.roles.run and (settings.etcd.is_on or not (facts.has_log and (folder / "consensus" / "log.mdb").exists())):
        return None
    acts_for_tokens = settings.acl.enabled and not {"local", *WITHOUT_DOOR}.isdisjoint(settings.roles.run)
    if acts_for_tokens and not AgentTokens(settings.acl, folder).set_by_api.keys() >= set(facts.token_slots):
        return None  # DNS would deny that a service exists
    return facts
