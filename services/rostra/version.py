"""The version. ``pyproject.toml``, ``rostra version``, the gossip tag ``build`` and the banner all read it here."""

VERSION = "0.12.0"

COMMAND_LEVEL = 9
"""The newest level of commands in the replicated log that this version understands (docs/design/versions.md)."""

CONSUL_VERSION = "1.22.0"
"""The version of Consul whose API rostra follows."""


def as_consul(version: str) -> str:
    """A version of rostra as the HTTP API names it, because programs read there which requests they may send. Comparisons of
    semantic versions ignore what comes after the plus sign. Unknown stays empty."""
    return version and f"{CONSUL_VERSION}+rostra.{version}"


def own_version(named: str) -> str:
    """The version of rostra in a version of the HTTP API. Any other text is returned as it is."""
    return named.partition("+rostra.")[2] or named


def version_order(version: str) -> list[tuple[int, str]]:
    """Returns a sort key that puts 0.10 after 0.9. It accepts any text."""
    return [(len(part), part) for part in version.split(".")]
