"""Logs, at low cost, the debug events that a busy process emits for each request.

Creating a log record takes longer than many responses do. If all outputs use the text format, the lines of one ``write`` share one record.
"""

import logging
import time
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from itertools import chain, repeat

from rostra.common.telemetry.logs import FormattedLines, Tap, TextFormatter, text_line


class FrequentEvent:
    """An event at level debug. Its message and the names of its fields are always the same."""

    def __init__(self, log: logging.Logger, message: str, *fields: str) -> None:
        self._log = log
        self._message = message
        self._fields = fields
        self.is_enabled = partial(log.isEnabledFor, logging.DEBUG)
        """Whether the event is logged at the current log level."""

    def write(self, occurrences: Iterable[Sequence[object]], more: Iterable[Mapping[str, object]] = ()) -> None:
        """Logs one line for each occurrence, which is a sequence of the fields' values. ``more`` has further fields for each occurrence."""
        if not self.is_enabled():
            return
        fields = (
            (*zip(self._fields, values, strict=True), *others.items())
            for values, others in zip(occurrences, chain(more, repeat({})), strict=False)
        )
        handlers = logging.getLogger("rostra").handlers
        if not handlers or any(type(each.formatter) is not TextFormatter or isinstance(each, Tap) for each in handlers):
            for each in fields:
                self._log.debug(self._message, extra=dict(each))
            return
        now, name = time.time(), self._log.name
        record = FormattedLines(logging.DEBUG, [text_line(now, logging.DEBUG, name, self._message, each) for each in fields])
        for handler in handlers:
            handler.handle(record)
