"""Reads ``tls_cipher_suites``. Consul uses the IANA names of the TLS 1.2 suites; OpenSSL and gRPC use shorter ones."""

from collections.abc import Mapping
from typing import Final

from rostra.config.raw_values import did_you_mean
from rostra.config.values import shown

_CIPHERS: Final = {
    "AES_128_GCM_SHA256": "AES128-GCM-SHA256",
    "AES_256_GCM_SHA384": "AES256-GCM-SHA384",
    "CHACHA20_POLY1305_SHA256": "CHACHA20-POLY1305",
    "CHACHA20_POLY1305": "CHACHA20-POLY1305",
    "AES_128_CBC_SHA256": "AES128-SHA256",
    "AES_128_CBC_SHA": "AES128-SHA",
    "AES_256_CBC_SHA": "AES256-SHA",
}
SUITES: Final[Mapping[str, str]] = {
    f"TLS_ECDHE_{key}_WITH_{iana}": f"ECDHE-{key}-{short}" for key in ("ECDSA", "RSA") for iana, short in _CIPHERS.items()
}
_NEVER_OFFERED: Final = ("TLS_RSA_WITH_", "TLS_AES_", "TLS_CHACHA20_")
"""Suites without forward secrecy, and those of TLS 1.3, which cannot be chosen. They are ignored in a list that also has usable suites."""


def openssl_names(text: str) -> tuple[str, ...]:
    """Converts a comma-separated list of IANA names to OpenSSL's names. The result is empty only for an empty list. Raises ``ValueError``
    for an unsupported suite."""
    names = [name.strip() for name in text.split(",") if name.strip()]
    usable = [name for name in names if not name.startswith(_NEVER_OFFERED)]
    for name in usable or names:
        if name not in SUITES:
            raise ValueError(f"{shown(name)} is not a TLS 1.2 ECDHE cipher suite{did_you_mean(name, SUITES)}")
    return tuple(dict.fromkeys(SUITES[name] for name in usable))
