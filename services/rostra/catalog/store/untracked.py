"""Hides the store's dictionaries from the garbage collector.

The collector tracks every dictionary, even one of strings, and a full collection blocks the event loop while it visits each of them and
each of their values. The store has several for each record, so the pause would outlast a leader's lease.
"""

import ctypes
import gc
from collections.abc import Mapping
from typing import Any, Final

_UNTRACK: Final = ctypes.PYFUNCTYPE(None, ctypes.py_object)(("PyObject_GC_UnTrack", ctypes.pythonapi))
"""A function of Python's stable C API. The module ``gc`` has no counterpart."""


def untracked[M: Mapping[Any, Any]](mapping: M) -> M:
    """Returns the mapping, hidden from the collector. Its items must never refer back to it, because such a cycle would not be freed."""
    if gc.is_tracked(mapping):
        _UNTRACK(mapping)
    return mapping
