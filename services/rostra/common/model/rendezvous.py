"""Rendezvous hashing (Thaler and Ravishankar, 1998), which assigns each key to one of several candidates. If a candidate is added or
removed, only the keys that rank it first are reassigned."""

import hashlib


def rank(key: bytes, candidate: str) -> bytes:
    """Returns the candidate's rank for the key; the lowest rank wins. ``key`` has at most 32 bytes. Agents of different versions must agree
    on the result."""
    return hashlib.blake2s(candidate.encode(), key=key).digest()
