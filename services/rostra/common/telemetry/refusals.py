"""Logs the requests that access control would refuse, while it is in report mode and so refuses nothing."""

import logging
from typing import Final

log = logging.getLogger("rostra.access")

MAX_REPORTED: Final = 4096


class Refusals:
    """Logs each distinct refusal once. After ``MAX_REPORTED`` distinct ones, it forgets them and starts over."""

    def __init__(self) -> None:
        self._reported: set[str] = set()

    def __call__(self, refusal: str) -> None:
        if refusal in self._reported:
            return
        if len(self._reported) >= MAX_REPORTED:
            self._reported.clear()
        self._reported.add(refusal)
        log.warning("would be refused", extra={"reason": refusal})
