"""What the users of botocore share."""

from __future__ import annotations

import os
from typing import Any


def configured_region(session: Any) -> str | None:
    """The region as AWS's own tools find it. Of the two variables, botocore reads only ``AWS_DEFAULT_REGION``."""
    return os.environ.get("AWS_REGION") or session.get_config_variable("region") or None
