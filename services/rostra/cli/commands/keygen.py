"""``rostra keygen``: generates a gossip encryption key for ``-encrypt``."""

import os
from base64 import b64encode
from collections.abc import Sequence

from rostra.cli.flags import Parser
from rostra.cli.output import print_line

KEY_SIZE = 32
"""AES-256, the longest key that gossip supports."""


def run(arguments: Sequence[str]) -> None:
    parser = Parser("keygen", "Generates a random 32-byte key for -encrypt and prints it in base64. It does not contact an agent.")
    parser.parse(arguments)
    print_line(b64encode(os.urandom(KEY_SIZE)).decode())
