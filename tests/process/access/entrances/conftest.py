from __future__ import annotations

from ...tls.conftest import pki

__all__ = ["pki"]
