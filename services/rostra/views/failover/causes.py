"""Remembers why each catalog could not serve this process, so that the error of a request names the real cause. Does no I/O."""

from collections.abc import Collection

from rostra.errors import NoLeader, NoPath, NotConnected, NotServed, RostraError, Unavailable


class FailureCauses:
    """The last failure of each catalog, by address."""

    def __init__(self) -> None:
        self._errors: dict[str, RostraError] = {}

    def record(self, address: str, error: RostraError) -> None:
        """Records the latest failure of a catalog."""
        self._errors.pop(address, None)
        self._errors[address] = error

    def record_attempt(self, address: str) -> None:
        """Records a connection attempt, so that one that never completes also appears in the error."""
        self._errors.setdefault(address, Unavailable("no response yet"))

    def clear(self) -> None:
        """Forgets all failures, because a request was served."""
        self._errors.clear()

    def error(self, addresses: Collection[str]) -> NoLeader | NoPath:
        """Returns the error for a request that none of these catalogs served. A catalog's report that there is no leader takes precedence:
        without a quorum, most servers are unreachable, but the cause is still the missing leader."""
        failures = [(address, error) for address, error in reversed(self._errors.items()) if address in addresses]
        for _, error in failures:
            if isinstance(error, NoLeader):
                return NoLeader(str(error))  # a new object: a raised error collects its traceback
        for _, error in failures:
            if isinstance(error, NoPath):
                return NoPath(str(error))
        return NotServed(
            "no catalog answers this agent: " + ("; ".join(_describe(*each) for each in failures[:3]) or "none has been contacted yet")
        )


def _describe(address: str, error: RostraError) -> str:
    """Describes the failure of one catalog. Omits the path of a Unix socket, because every client can read the text."""
    name = address if ":" in address and not address.startswith("unix:") else "the catalog role of this node"
    return f"{name} cannot be reached: {error.why}" if isinstance(error, NotConnected) else f"{name}: {error}"
