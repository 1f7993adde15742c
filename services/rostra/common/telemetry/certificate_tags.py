"""The gossip tags with which a node tells the others that one of its certificates ends soon.

Each process of a node has a tag of its own, because each loads its own files: ``cert_gateway=1790000000:https`` has the first role of the
process, the end in seconds since 1970, and the use of the certificate. A process without such a certificate has no tag.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

PREFIX: Final = "cert_"
RENEWS_TAG: Final = "cert_renews"
"""The use of an ending certificate that the node renews by itself. It may stay after the renewal."""
FOR_CONSENSUS: Final = ("internal_rpc", "etcd")
"""The uses without which a server cannot take part in the cluster."""
_VALUE: Final = re.compile(r"([0-9]{1,12}):([a-z_]+)")
_WITHOUT_TAGS: Final = ("0.1.", "0.2.")


class Ending(NamedTuple):
    """A certificate that ends soon, or has ended. ``use`` is ``internal_rpc``, ``https``, ``grpc`` or ``etcd``."""

    ends_s: int
    use: str

    @property
    def tag_value(self) -> str:
        return f"{self.ends_s}:{self.use}"


def endings_in(tags: Mapping[str, str]) -> list[Ending]:
    """Returns what the tags of a member report, the earliest end first. Ignores values of another form."""
    values = (_VALUE.fullmatch(value) for name, value in tags.items() if name.startswith(PREFIX))
    return sorted({Ending(int(value[1]), value[2]) for value in values if value})


def reports_certificates(tags: Mapping[str, str]) -> bool:
    """Whether the version of an agent has these tags. If not, their absence means nothing."""
    return not tags.get("build", "").startswith(_WITHOUT_TAGS)
