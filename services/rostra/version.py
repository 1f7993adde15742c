"""The version. ``pyproject.toml``, ``rostra version``, the gossip tag ``build`` and the banner all read it from here."""

VERSION = "0.13.0"

COMMAND_LEVEL = 9
"""The newest level of commands in the replicated log that this version understands (docs/design/versions.md)."""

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
