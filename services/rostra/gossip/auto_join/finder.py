"""Evaluates an auto-join entry (a *lookup*): runs the user's command or a cloud provider's helper as a child process, and reads the
addresses that it prints."""

import json
import logging
import os
import re
import sys
from collections.abc import Sequence
from typing import Final

from prometheus_client import Counter

from rostra.common.net.http_exchange import Tail
from rostra.common.programs.command import Command, describe_exit
from rostra.common.programs.look_ups import LookUp
from rostra.errors import Unavailable
from rostra.hidden import without_credentials

_log = logging.getLogger("rostra.gossip")

TIME_LIMIT_S: Final = 60.0
OUTPUT_BYTES: Final = 1 << 20
ERROR_BYTES: Final = 1 << 16
SHOWN_CHARACTERS: Final = 500
PROVIDERS: Final = (sys.executable, "-P", "-m", "rostra.gossip.auto_join")
"""With -P, Python imports nothing from the working directory."""
_ADDRESS: Final = re.compile(r"[\w.:%\[\]-]{1,260}", re.ASCII)

FAILURES: Final = Counter("rostra_gossip_auto_join_failures", "Auto-join lookups that failed or found no address", ["pool", "provider"])


class Finder:
    """Runs one lookup for a pool, once for each call of ``find``."""

    def __init__(self, look_up: LookUp, pool: str) -> None:
        self.look_up = look_up
        self._pool = pool
        self._command = Command(look_up.args or tuple(map(os.fsencode, PROVIDERS)))
        self._failures = FAILURES.labels(pool, look_up.provider)

    async def find(self) -> Sequence[str]:
        """Returns at least one address, each only once. Raises ``Unavailable`` with the reason."""
        try:
            words = await self._run()
        except Unavailable as error:
            self._failures.inc()
            _log.warning("found no addresses to join", extra={"pool": self._pool, "by": str(self.look_up), "error": error})
            raise
        _log.info("found addresses to join", extra={"pool": self._pool, "by": str(self.look_up), "addresses": len(words)})
        return words

    async def _run(self) -> Sequence[str]:
        look_up, output, errors = self.look_up, Tail(OUTPUT_BYTES), Tail(ERROR_BYTES)
        # On standard input, because every user of the machine can read the arguments of a process.
        request = b"" if look_up.args else json.dumps({**look_up.pairs, "provider": look_up.provider}).encode()
        try:
            code = await self._command.run(output, TIME_LIMIT_S, stdin=request, errors=errors)
        except TimeoutError:
            raise Unavailable(f"timed out after {TIME_LIMIT_S:g} s") from None
        except OSError as error:
            raise Unavailable(f"failed to start: {error.strerror}") from None
        if code:
            reason = " ".join(without_credentials(look_up.without_secrets(errors.text)).split())[-SHOWN_CHARACTERS:]
            raise Unavailable(f"{describe_exit(code)}: {reason}" if reason else describe_exit(code))
        if output.total > OUTPUT_BYTES:
            raise Unavailable(f"output exceeds the limit of {OUTPUT_BYTES} bytes")
        words = list(dict.fromkeys(output.text.split()))
        if not words:
            raise Unavailable("no addresses found")
        if not all(map(_ADDRESS.fullmatch, words)):  # the output is not quoted in the error, because it may contain anything
            raise Unavailable("invalid output: expected addresses separated by whitespace")
        return words
