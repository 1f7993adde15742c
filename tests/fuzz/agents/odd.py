"""Values at the edges of what a field can hold, and names that the agents know."""

import random
from typing import Any

STRINGS = (
    "", " ", ".", "..", "*", "-", "/", "a/b", "a.b.c", "\0", "a\0b", "\n", "\r\nX: y", "é", "\U0001f600", "\ufeff", "\u202e", "%s%n",
    "%00", "x" * 64, "x" * 256, "x" * 5000, "0", "-1", "1e400", "NaN", "true", "null", "server", "SERVER", "client", "web", "consul",
    "dc1", "any", "critical", "serfHealth", "_node_maintenance", "127.0.42.1", "::1", "::ffff:127.0.42.1", "[::1]", "127.0.42.1:8500",
    "300.1.1.1", "localhost", "http://127.0.42.1:8500/v1/status/leader", "http://[", "http://[::1", "http://x:99999/", "unix:/nowhere",
    "10s", "1h", "9" * 25 + "h", "-5s", 'Node == "server"', "(" * 400, "not " * 400 + "Node is empty", 'Node matches "(a+)+$"',
    "server.dc1",
)  # fmt: skip
INTEGERS = (0, 1, 2, 3, 7, 53, 255, 256, 8300, 8500, 65_535, 65_536, 10**9, 2**31 - 1, 2**31, 2**32 - 1, 2**53 + 1, 2**62, 2**63 - 1)
HUGE = (2**63, 2**64 - 1, 2**64, 10**30, 10**400)
FLOATS = (0.0, -0.0, 0.5, 1.5, 1e-320, 1e18, 1e308, float("inf"), float("-inf"), float("nan"))


def integer(rng: random.Random, low: int, high: int) -> int:
    """One within the bounds, which are among the most likely."""
    found = [low, high, *(each for each in INTEGERS if low <= each <= high), *(-each for each in INTEGERS if low <= -each <= high)]
    return rng.choice(found)


def json_value(rng: random.Random, names: list[str], depth: int = 0) -> Any:
    """Anything that JSON can say, as objects of ``names`` where it is one."""
    kind = rng.random()
    if depth > 3 or kind < 0.6:
        return rng.choice((rng.choice(STRINGS), rng.choice(INTEGERS), rng.choice(HUGE), -1, rng.choice(FLOATS), None, True, False, [], {}))
    if kind < 0.75:
        return [json_value(rng, names, depth + 1) for _ in range(rng.randrange(4))]
    return {rng.choice(names): json_value(rng, names, depth + 1) for _ in range(rng.randrange(6))}
