"""Rows for scheduled backups."""

from __future__ import annotations

from rostra.agent.config.key import Key, Kind, Support

WORKS = Support.WORKS

BACKUP = (
    Key(WORKS, "backup.to", Kind.STRING, "", "Where this server saves backups by itself: a folder, or s3://BUCKET/PREFIX. Empty: nowhere. "
        "In a secure cluster, the default is backups in the data folder.", flags=("backup-to",), field="backups.to"),
    Key(WORKS, "backup.interval", Kind.DURATION, 3600.0, "Time between two backups, at least 1s.", field="backups.interval_s"),
    Key(WORKS, "backup.keep", Kind.INT, 24, "How many of its newest backups this server keeps.", field="backups.keep", minimum=1,
        maximum=100_000),
    Key(WORKS, "backup.keep_daily", Kind.INT, 7, "For how many earlier days it also keeps the last backup of the day. If only keep is set, "
        "the default is 0.", field="backups.keep_daily", minimum=0, maximum=100_000),
    Key(WORKS, "backup.seal_to", Kind.STRING, "", "The public key (age1…) to which this server seals backups, or off. Empty: the key that "
        "rostra init made, if any.", field="backups.seal_to"),
)  # fmt: skip
