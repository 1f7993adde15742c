"""The settings for scheduled backups, as rows of the settings table. ``rostra.config.key.Key`` explains the columns."""

from rostra.config.key import Key, Kind, Support

WORKS = Support.WORKS

BACKUP = (
    Key(WORKS, "backup.to", Kind.STRING, "",
        "Destination of this server's scheduled backups: a directory, or s3://BUCKET/PREFIX. Empty disables them. "
        "In a secure cluster, the default is the backups directory in the data directory.", flags=("backup-to",), field="backups.to"),
    Key(WORKS, "backup.interval", Kind.DURATION, 3600.0, "Backup interval, at least 1s.", field="backups.interval_s"),
    Key(WORKS, "backup.keep", Kind.INT, 24, "Number of recent backups that this server retains.", field="backups.keep", minimum=1,
        maximum=100_000),
    Key(WORKS, "backup.keep_daily", Kind.INT, 7,
        "Number of earlier days for which the last backup of the day is also retained. If only keep is set, the default is 0.",
        field="backups.keep_daily", minimum=0, maximum=100_000),
    Key(WORKS, "backup.seal_to", Kind.STRING, "",
        "Public key (age1…) with which this server encrypts backups, or off. Defaults to the key that rostra init generated, if any.",
        field="backups.seal_to"),
)  # fmt: skip
