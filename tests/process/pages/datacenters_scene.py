"""Plays datacenters.md with a round trip of 250 ms between the machines of its two clusters.

Each cluster has its own bridge. Threads carry the Ethernet frames between the bridges, because not every kernel has netem.
"""

import contextlib
import queue
import socket
import threading
import time
from pathlib import Path
from typing import Final

from tests.process.pages import play
from tests.process.pages.machines import BRIDGE, ip

ROUND_TRIP_S: Final = 0.25
BRIDGES: Final = {"east": BRIDGE, "west": "west0"}
ETH_P_ALL: Final = 3
SOL_PACKET: Final = 263
PACKET_VNET_HDR: Final = 15
"""Each frame keeps the state of its checksum and segmentation offload: packet(7)."""
MAX_FRAME_BYTES: Final = 1 << 17


class DistantClusters(play.Player):
    """The scene partitions the clusters by detaching ``wan-west`` from its bridge."""

    def play(self, page: Path) -> None:
        ip("link", "add", BRIDGES["west"], "up", "type", "bridge")
        machines = [(side, f"{side}-{number}") for side in BRIDGES for number in (1, 2, 3)]
        for number, (side, name) in enumerate(machines, 1):
            self._machines.find(name)
            ip("link", "set", f"to-{number}", "master", BRIDGES[side])
        east, west = map(attach, BRIDGES)
        carry(east, west)
        carry(west, east)
        super().play(page)


def attach(side: str) -> socket.socket:
    """Returns a socket that acts as a port of this side's bridge."""
    ip("link", "add", f"wan-{side}", "type", "veth", "peer", "name", f"line-{side}")
    ip("link", "set", f"wan-{side}", "master", BRIDGES[side], "up")
    ip("link", "set", f"line-{side}", "up")
    port = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    port.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
    port.bind((f"line-{side}", ETH_P_ALL))
    return port


def carry(source: socket.socket, target: socket.socket) -> None:
    """Forwards each frame after half a round trip, until the process exits."""
    in_flight: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()

    def receive() -> None:
        while frame := source.recv(MAX_FRAME_BYTES):
            in_flight.put((time.monotonic() + ROUND_TRIP_S / 2, frame))

    def deliver() -> None:
        while True:
            due, frame = in_flight.get()
            time.sleep(max(0.0, due - time.monotonic()))
            with contextlib.suppress(OSError):  # a full queue drops the frame
                target.send(frame)

    for work in (receive, deliver):
        threading.Thread(target=work, daemon=True).start()


def main() -> int:
    return play.main(DistantClusters)
