"""The version. ``pyproject.toml``, ``rostra version``, the gossip tag ``build`` and the banner all read it from here."""

VERSION = "0.13.0"
OLDEST_PEER = "0.12"
"""The oldest release that may run beside this one. Older peers are refused; the data that they stored still opens."""
TOO_OLD = f"rostra {VERSION} works only with {OLDEST_PEER} or later"
"""The end of each refusal of an old peer. It identifies the error, also after that has passed through another process."""

COMMAND_LEVEL = 10
"""The newest level of commands in the replicated log that this version understands (docs/design/versions.md)."""
OLDEST_LEVEL = 9
"""The ``COMMAND_LEVEL`` of ``OLDEST_PEER``, which every running server therefore understands."""

CONSUL_VERSION = "1.22.0"
"""The version of Consul whose API rostra follows."""


def as_consul(version: str) -> str:
    """Returns a rostra version as the HTTP API reports it: Consul's version, with rostra's after a plus sign. Clients use it to decide
    which requests they may send, and semantic version comparisons ignore what follows the plus sign. An empty version stays empty."""
    return version and f"{CONSUL_VERSION}+rostra.{version}"


def own_version(reported: str) -> str:
    """Extracts rostra's version from the result of ``as_consul``. Any other text is returned unchanged."""
    return reported.partition("+rostra.")[2] or reported


def version_order(version: str) -> list[tuple[int, str]]:
    """Returns a sort key that puts 0.10 after 0.9. It accepts any text."""
    return [(len(part), part) for part in version.split(".")]


def is_too_old(version: str) -> bool:
    """Whether a peer of this version must be refused. An empty version is unknown."""
    return bool(version) and version_order(version) < version_order(OLDEST_PEER)


def too_old_message(peer: str, version: str = "") -> str:
    """Returns the refusal of a peer, with both versions. ``version`` is the peer's, if it is known."""
    runs = f"rostra {version}" if version else f"a rostra before {OLDEST_PEER}"
    return f"{peer} runs {runs}, and {TOO_OLD}"
