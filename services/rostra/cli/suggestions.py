"""Suggests a command for one that does not exist.

Synonyms take precedence over similar spelling, so that an attempt to read never leads to the suggestion of a command that writes.
"""

from collections.abc import Collection, Sequence
from difflib import SequenceMatcher
from typing import Final

SYNONYMS: Final = (
    ("list", "ls", "list-peers", "peers"),
    ("get", "read", "show", "cat", "describe", "inspect", "info", "status", "state", "get-config"),
    ("put", "set", "write", "update", "edit", "set-config"),
    ("create", "add", "new", "register", "put"),
    ("delete", "del", "rm", "remove", "deregister", "unregister", "revoke", "remove-peer"),
    ("save", "backup", "export", "dump"),
    ("restore", "import", "load"),
)
"""Sets of synonymous verbs. The first one that exists in the command group is suggested."""
ALIASES: Final = {
    "kv list": "kv get -keys",
    "kv keys": "kv get -keys",
    "keys": "kv get -keys",
    "catalog list": "catalog services",
    "services list": "catalog services",
    "services get": "explain",
    "service": "catalog services",
    "node": "catalog nodes",
    "nodes": "catalog nodes",
    "datacenters": "catalog datacenters",
    "health": "status",
    "check": "checks",
    "session": "sessions",
    "locks": "sessions",
    "log": "monitor",
    "logs": "monitor",
    "backup": "snapshot save",
    "restore": "snapshot restore",
    "leader": "operator raft list-peers",
    "peers": "operator raft list-peers",
    "raft": "operator raft",
    "token": "acl token",
    "policy": "acl policy",
    "register": "services register",
    "deregister": "services deregister",
    "maintenance": "maint",
    "drain": "maint",
    "start": "agent",
    "server": "agent",
}
"""Likely guesses for a command, each with the command that does that task."""
MIN_SIMILARITY: Final = 0.74
"""The minimum similarity between a word and its misspelling. It allows one wrong letter in four."""


def suggest(words: Sequence[str], commands: Collection[str]) -> str:
    """Returns what to type instead of ``words``, or an empty string if nothing is similar."""
    for count, word in enumerate(words):
        before = list(words[:count])
        known = sorted({parts[count] for command in commands if (parts := command.split())[:count] == before and len(parts) > count})
        if word not in known:
            return _replacement(before, word, known)
    return ""


def _replacement(before: Sequence[str], word: str, known: Sequence[str]) -> str:
    synonyms = [each for verbs in SYNONYMS if word in verbs for each in verbs] if before else []
    for each in (word, *synonyms):
        command = " ".join((*before, each))
        if each in known or command in ALIASES:
            return ALIASES.get(command, command)
    if synonyms:
        return ""  # the verb is spelled correctly, so a similar spelling would mislead
    similarity, closest = max(((_similarity(word, each), each) for each in known), default=(0.0, ""))
    return " ".join((*before, closest)) if similarity >= MIN_SIMILARITY else ""


def _similarity(word: str, other: str) -> float:
    return 1.0 if sorted(word) == sorted(other) else SequenceMatcher(None, word, other).ratio()
