"""Parses a private key in PEM."""

from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import load_pem_private_key


class EncryptedKey(ValueError):
    """The key needs a password."""


def load_private_key(pem: bytes) -> PrivateKeyTypes:
    """Parses a PEM private key. Raises ``ValueError`` if the data has no key, or an encrypted one.

    ``cryptography`` raises ``TypeError`` for an encrypted key. If callers caught that, they would also mistake a changed library API for a
    corrupt file.
    """
    try:
        return load_pem_private_key(pem, None)
    except TypeError:
        if b"ENCRYPTED" not in pem:  # in the label (RFC 7468, section 11), or in the header Proc-Type (RFC 1421)
            raise
        raise EncryptedKey("the key is encrypted") from None
