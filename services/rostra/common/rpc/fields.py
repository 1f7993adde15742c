"""Reads a protobuf field descriptor in a way that works in every supported version of protobuf."""

from typing import Any


def is_repeated(field: Any) -> bool:
    """Whether the field is a list or a map. Older versions of protobuf have only ``label``, newer ones only ``is_repeated``."""
    return bool(field.is_repeated if hasattr(field, "is_repeated") else field.label == field.LABEL_REPEATED)
