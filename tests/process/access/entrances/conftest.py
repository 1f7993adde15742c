from ...tls.conftest import pki

__all__ = ["pki"]
