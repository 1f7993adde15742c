"""Helpers for the modules that call AWS through botocore."""

import os
from typing import Any


def configured_region(session: Any) -> str | None:
    """Returns the AWS region as AWS's own tools determine it. botocore alone would read ``AWS_DEFAULT_REGION`` but not ``AWS_REGION``."""
    return os.environ.get("AWS_REGION") or session.get_config_variable("region") or None
