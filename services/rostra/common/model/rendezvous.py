"""Rendezvous hashing (Thaler and Ravishankar, 1998). If a candidate comes or goes, only the keys that rank it first change their choice."""

from __future__ import annotations

import hashlib


def rank(key: bytes, candidate: str) -> bytes:
    """The lowest rank wins. ``key`` has at most 32 bytes. Agents of different versions must agree on the result."""
    return hashlib.blake2s(candidate.encode(), key=key).digest()
