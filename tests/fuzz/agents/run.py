"""``python -m tests.fuzz.agents.run SEED SECONDS [MESSAGES]``: rounds, each with agents of its own and made from its seed alone.

It must be started in a network namespace of its own (``tests/fuzz/test_agents.py`` does that). A round that breaks something is done again
with fewer messages, until one is left; that one is printed with the seed.
"""

import random
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

from .calls import Calls
from .gossip import Gossip
from .http import Http
from .message import Message
from .names import Names
from .pair import Broken, Pair
from .raft import Raft
from .sending import Sender

BATCH: Final = 400
SHARES: Final = {"gossip": 5, "DNS": 3, "HTTP": 3, "gRPC": 3, "Raft": 1}
"""Raft comes last: a made-up leader may take the cluster with it, though not the process."""


def batches(seed: int, count: int, pair: Pair) -> Iterator[Sequence[Message]]:
    """All messages of a round, of one kind at a time."""
    makers: dict[str, Callable[[random.Random], Message]] = {
        "gossip": Gossip().make, "DNS": Names().make, "HTTP": Http(pair.document).make, "gRPC": Calls().make, "Raft": Raft().make,
    }  # fmt: skip
    for kind, make in makers.items():
        rng = random.Random(f"{seed} {kind}")
        left = count * SHARES[kind] // sum(SHARES.values())
        while left > 0:
            yield [make(rng) for _ in range(min(left, BATCH))]
            left -= BATCH


def first_break(messages: Sequence[Message], size: int) -> tuple[Sequence[Message], str] | None:
    """Gives new agents ``size`` of these at a time: those after which they are broken, and how."""
    with tempfile.TemporaryDirectory() as directory, Pair(Path(directory)) as pair, Sender(pair) as sender:
        for start in range(0, len(messages), size):
            few = messages[start : start + size]
            sender.send(few)
            try:
                pair.check()
            except Broken as error:
                return few, str(error)
    return None


def smallest(sent: Sequence[Sequence[Message]]) -> tuple[Sequence[Message], str]:
    """One message that breaks agents by itself, or a few, and how. It need not be of the last batch: some faults take their time."""
    for batch in reversed(sent):
        if found := first_break(batch, 20):
            return first_break(found[0], 1) or found
    return (), "only all of them together do it"


def one_round(seed: int, count: int) -> None:
    """Raises ``Broken`` with the seed and the smallest messages that show it."""
    began = time.monotonic()
    sent: list[Sequence[Message]] = []
    with tempfile.TemporaryDirectory() as directory, Pair(Path(directory)) as pair, Sender(pair) as sender:
        try:
            for messages in batches(seed, count, pair):
                sent.append(messages)
                sender.send(messages)
                pair.check()
            took_s, memory = time.monotonic() - began, dict(pair.memory_mib())
            print(f"seed {seed}: {sum(map(len, sent))} messages in {took_s:.0f} s, then {memory} MiB", flush=True)
            return
        except Broken as error:
            print(f"seed {seed}: {error}\nlooking for the message that does it", flush=True)
    found, said = smallest(sent)
    raise Broken(f"seed {seed}: {said}\nshown by\n" + "\n".join(map(str, found[:5])))


def main() -> int:
    seed, seconds, count = int(sys.argv[1]), float(sys.argv[2]), int(sys.argv[3]) if len(sys.argv) > 3 else 6000
    if [name for _, name in socket.if_nameindex()] != ["lo"]:
        print("this sends agents to made-up addresses: start it in a network namespace of its own", file=sys.stderr)
        return 2
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    end = time.monotonic() + seconds
    while True:
        try:
            one_round(seed, count)
        except Broken as error:
            print(error)
            return 1
        seed += 1
        if time.monotonic() >= end:
            return 0


if __name__ == "__main__":
    sys.exit(main())
