"""A backup destination with prepared files."""

import pytest
from msgspec import UNSET

from rostra.common.backup.archive import ArchiveWriter, Meta
from rostra.common.backup.newest import shown_time
from rostra.common.backup.schedule import file_name
from rostra.common.backup.seal import new_key, seal
from rostra.common.backup.sources import BackupKeys, open_stored
from rostra.common.model.admission import ClusterSecrets
from rostra.errors import BadRequest

A, B, C = (f"{letter * 8}-0000-4000-8000-000000000000" for letter in "abc")
START_S, FUTURE_S = 1_700_000_000, 5_000_000_000
KEY, RECIPIENT = new_key()
SECRETS = ClusterSecrets("ca", "key", (), "consul")


class PreparedDestination:
    def __init__(self, path):
        self.path, self.key = path / "place", path / "key"
        self.path.mkdir()
        self.key.write_text(KEY)

    def save(self, cluster, index, at_s, name="", *, server="s1", to=RECIPIENT, datacenter="dc1", cluster_secrets=SECRETS, ancestors=UNSET):
        """Without a name, as the schedule does."""
        time_s = START_S + at_s
        meta = Meta(id="1", cluster=cluster, datacenter=datacenter, index=index, term=1, time=shown_time(time_s), software="rostra",
                    cluster_secrets=cluster_secrets, ancestors=ancestors)  # fmt: skip
        parts = ArchiveWriter(meta).consul_file([], 0)
        file = self.path / (name or file_name(f"{datacenter}-{cluster[:8]}-{server}-", time_s, is_sealed=bool(to)))
        file.write_bytes(b"".join(seal(parts, to) if to else parts))
        return str(file)

    def chosen(self, key=None, **more):
        with open_stored(str(self.path), BackupKeys(str(self.key) if key is None else key), **more) as stored:
            return stored.name, *stored.notes

    def offered(self, problem, key=None):
        with pytest.raises(BadRequest, match=problem) as refusal:
            self.chosen(key)
        return [line.split()[-1] for line in str(refusal.value).splitlines()[1:]]
