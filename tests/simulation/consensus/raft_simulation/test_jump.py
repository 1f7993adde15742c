"""Real catalogs on simulated Raft: the leader crashes during each jump of a restore, and no index falls or differs between servers."""

from collections import Counter

import pytest

from rostra.catalog.backup.backup import compress_frames
from rostra.catalog.core.state import CatalogState
from rostra.common.model.catalog import RestorePart
from rostra.common.model.first_index import BackupPoint, recovery_index
from rostra.consensus.core.model import Entry, EntryKind
from rostra.errors import RostraError
from tests.unit.catalog.helpers import load, op, save

from .checkers import require
from .world import Profile, Server, World

JUMP = b"command jump "


class JumpingWorld(World):
    """Every other command writes a key, whose modify index is the fencing token."""

    def __init__(self, seed: int) -> None:
        self.catalogs: dict[tuple[str, int], CatalogState] = {}
        self.saved = {0: save(CatalogState())}
        self.tokens: dict[int, int] = {}
        """By log index, in the order of the log."""
        super().__init__(seed, Profile(voters=3, spares=1))
        self.every(3.0, self._jump)

    def load(self, index: int) -> CatalogState:
        return load(self.saved[index])

    def _jump(self) -> None:
        """The clocks are wrong, so some jumps name an index that the catalog has passed."""
        for leader in [] if self.calm else self.leaders():
            target = recovery_index(BackupPoint(5000), self.now + self.rng.uniform(-10, 10))
            try:
                leader.core.propose([JUMP + b"%d" % target], leader.clock)
            except RostraError:
                continue
            self.counts["jumps proposed"] += 1
            if self.rng.random() < 0.3:
                self.cut_off({leader.name})
            self.pump(leader)
            self.at(self.rng.expovariate(30), lambda leader=leader: self.crash_for_a_while(leader))

    def _catalog(self, server: Server) -> CatalogState:
        """Loads the snapshot after a restart, or if the leader has sent one."""
        process = (server.name, server.starts)
        if process not in self.catalogs or self.catalogs[process].log_index != server.applied:
            self.catalogs[process] = self.load(server.applied)
            self.counts["jumps loaded"] += bool(self.catalogs[process].skipped_indexes)
        return self.catalogs[process]

    def _take_snapshot(self) -> None:
        self.saved |= {server.applied: save(self._catalog(server)) for server in self.servers.values() if server.up}
        super()._take_snapshot()

    def _apply_entry(self, server: Server, entry: Entry) -> None:
        catalog, position = self._catalog(server), (entry.index, entry.term, entry.time_ns)
        if entry.kind != EntryKind.COMMAND:
            catalog.skip(*position)
        elif entry.data.startswith(JUMP):
            target = int(entry.data.removeprefix(JUMP))
            index = catalog.apply(*position, RestorePart(bytes(16), 0, compress_frames(b""), last=False, lowest_index=target)).outcome.index
            require(index >= target, f"{server.name} has not jumped")
            self.counts["jumps committed"] += entry.index not in self.tokens
            self._check_token(entry.index, index)
        else:
            catalog.apply(*position, op("set", b"leader", value=entry.data))
            self._check_token(entry.index, catalog.store.keys.get(b"leader").modify_index)
        super()._apply_entry(server, entry)

    def _check_token(self, log_index: int, token: int) -> None:
        require(log_index in self.tokens or token > next(reversed(self.tokens.values()), 0), f"the token of entry {log_index} falls")
        require(self.tokens.setdefault(log_index, token) == token, f"the token of entry {log_index} differs between servers")


class ForgetfulWorld(JumpingWorld):
    def load(self, index: int) -> CatalogState:
        state = super().load(index)
        state.applied_index, state.skipped_indexes = index, 0
        return state


def run(kind: type[JumpingWorld]) -> Counter[str]:
    counts: Counter[str] = Counter()
    for seed in range(10):
        world = kind(seed)
        world.run(3000)
        world.settle()
        counts += world.counts
    return counts


def test_tokens_rise_whether_a_jump_survives_its_leader_or_not() -> None:
    counts = run(JumpingWorld)
    assert 20 < counts["jumps committed"] < counts["jumps proposed"] - 10
    assert counts["jumps loaded"] > 20


def test_a_snapshot_that_forgets_the_jump_is_detected() -> None:
    with pytest.raises(AssertionError, match="the token of entry"):
        run(ForgetfulWorld)
