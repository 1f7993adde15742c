"""The hold time: how long a request waits for a leader (``rpc_hold_timeout``), and at most for the answer of a running process."""

from __future__ import annotations

from typing import Final

HOLD_S: Final = 7.0
"""The default, the same as Consul's."""
