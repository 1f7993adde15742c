"""The gossip tags with which a node announces that one of its certificates expires soon.

Each process of a node has its own tag, because each loads its own files. In ``cert_gateway=1790000000:https``, the name has the process's
first role, and the value has the expiry time in seconds since 1970 and the certificate's use. A process without such a certificate has no
tag.
"""

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

PREFIX: Final = "cert_"
RENEWS_TAG: Final = "cert_renews"
"""The tag that names the use of an expiring certificate that the node renews automatically. The tag may remain after the renewal."""
FOR_CONSENSUS: Final = ("internal_rpc", "etcd")
"""The certificate uses without which a server cannot take part in the cluster."""
_VALUE: Final = re.compile(r"([0-9]{1,12}):([a-z_]+)")


class ExpiringCertificate(NamedTuple):
    """A certificate that expires soon, or has expired. ``use`` is ``internal_rpc``, ``https``, ``grpc`` or ``etcd``."""

    expires_s: int
    use: str

    @property
    def tag_value(self) -> str:
        return f"{self.expires_s}:{self.use}"


def expiring_certificates(tags: Mapping[str, str]) -> list[ExpiringCertificate]:
    """Returns the certificates that a member's tags report, earliest expiry first. Ignores malformed values."""
    values = (_VALUE.fullmatch(value) for name, value in tags.items() if name.startswith(PREFIX))
    return sorted({ExpiringCertificate(int(value[1]), value[2]) for value in values if value})
