"""The cluster membership (thesis chapter 4): a configuration, its single-server changes, and their history in the log.

"Thesis" is Ongaro's Raft thesis (2014). A member is one *store* (Raft log on disk) on one node, so a node with a wiped disk is a new
member.
"""

from bisect import bisect_right
from functools import cached_property

import msgspec

from rostra.consensus.core.model import Member, PeerId, Suffrage
from rostra.errors import BadRequest, Conflict, NotFound, Unsupported


class Configuration(msgspec.Struct, frozen=True, dict=True):
    """The members, in order of ID. A change creates a new configuration. Successive configurations differ by at most one voter.

    ``level`` is the highest command level (the version of the command set) that the log may hold from here on (docs/design/versions.md). It
    never decreases.
    """

    cluster_id: str = ""
    members: tuple[Member, ...] = ()
    level: int = 1

    @cached_property
    def by_id(self) -> dict[PeerId, Member]:
        """Members by ID."""
        return {member.id: member for member in self.members}

    @cached_property
    def voters(self) -> frozenset[PeerId]:
        """The members whose votes and acknowledgements count."""
        return frozenset(member.id for member in self.members if member.suffrage is Suffrage.VOTER)

    def with_learner(self, member: Member) -> Configuration:
        """Adds ``member`` without a vote, or updates the name and address of an existing member. A voter stays a voter."""
        existing = self.by_id.get(member.id)
        suffrage = Suffrage.LEARNER if existing is None else existing.suffrage
        return self._replace(msgspec.structs.replace(member, suffrage=suffrage))

    def with_voter(self, peer: PeerId) -> Configuration:
        """Promotes a learner to a voter. Another voting store of the same node must be removed first, since a node has only one vote."""
        member = self.by_id.get(peer)
        if member is None:
            raise NotFound(f"no member {peer.node_id}/{peer.store_id} in the configuration")
        for voter in self.voters:
            if voter.node_id == peer.node_id and voter != peer:
                raise Conflict(f"node {peer.node_id} is already a voter with another store, {voter.store_id}: remove that one first")
        return self._replace(msgspec.structs.replace(member, suffrage=Suffrage.VOTER))

    def without(self, peer: PeerId) -> Configuration:
        """Removes a member. The last voter cannot be removed: without a voter, no further change could be committed."""
        if peer not in self.by_id:
            raise NotFound(f"no member {peer.node_id}/{peer.store_id} in the configuration")
        if self.voters == {peer}:
            raise BadRequest("the last voter cannot be removed", field="member")
        return Configuration(self.cluster_id, tuple(member for member in self.members if member.id != peer), self.level)

    def with_level(self, level: int) -> Configuration:
        """Allows commands up to this level, permanently."""
        assert level >= self.level
        return Configuration(self.cluster_id, self.members, level)

    def require_level(self, understood: int) -> None:
        """Raises ``Unsupported`` if the log may hold commands that are too new for this version."""
        if self.level > understood:
            raise Unsupported(
                f"cluster {self.cluster_id} uses command level {self.level}, but this version of rostra supports only level {understood}: "
                "run the same version as the other servers"
            )

    def encode(self) -> bytes:
        """Returns the data of a configuration entry."""
        return _ENCODER.encode(self)

    def _replace(self, member: Member) -> Configuration:
        members = {**self.by_id, member.id: member}
        return Configuration(self.cluster_id, tuple(members[peer] for peer in sorted(members)), self.level)


_ENCODER = msgspec.msgpack.Encoder()
_DECODER = msgspec.msgpack.Decoder(Configuration)


def decode_configuration(data: bytes) -> Configuration:
    """Decodes the data of a configuration entry."""
    return _DECODER.decode(data)


def check_configuration(data: bytes) -> None:
    """Checks a configuration from another server. Raises ``BadRequest`` if it is not valid."""
    try:
        configuration = decode_configuration(data)
    except msgspec.MsgspecError as error:
        raise BadRequest(f"cannot decode the Raft configuration: {error}", field="configuration") from None
    if not configuration.cluster_id or not configuration.voters:
        raise BadRequest("a Raft configuration requires a cluster ID and at least one voter", field="configuration")


class ConfigurationHistory:
    """Every configuration in the log, and the last one before the log starts. A server uses the latest configuration in its log, committed
    or not (thesis section 4.1). It must return to the previous one if that entry is replaced."""

    def __init__(self) -> None:
        self.latest = Configuration()
        """The configuration that this server uses."""
        self.latest_index = 0
        """The index of the latest configuration entry; 0 if there is none."""
        self._indexes = [self.latest_index]
        self._configurations = [self.latest]

    def at(self, index: int) -> tuple[int, Configuration]:
        """Returns the configuration in force just after ``index``, and its own index."""
        position = bisect_right(self._indexes, index) - 1
        assert position >= 0, f"the configuration at {index} is older than what is kept"
        return self._indexes[position], self._configurations[position]

    def append(self, index: int, configuration: Configuration) -> None:
        """Records a configuration entry that was appended to the log."""
        assert index > self.latest_index
        self._indexes.append(index)
        self._configurations.append(configuration)
        self.latest_index, self.latest = index, configuration

    def truncate(self, from_index: int) -> bool:
        """Removes the configurations from ``from_index`` on. Returns True if there were any."""
        before = len(self._indexes)
        while self._indexes[-1] >= from_index and len(self._indexes) > 1:
            self._indexes.pop()
            self._configurations.pop()
        self.latest_index, self.latest = self._indexes[-1], self._configurations[-1]
        return len(self._indexes) < before

    def compact(self, to_index: int) -> None:
        """Removes the configurations before the one in force at ``to_index``. They are not needed any more."""
        # After a restart, the oldest known configuration is the one of the snapshot. It may be newer than ``to_index``.
        position = max(bisect_right(self._indexes, to_index) - 1, 0)
        del self._indexes[:position]
        del self._configurations[:position]

    def restore(self, index: int, configuration: Configuration) -> None:
        """Resets the history after a snapshot with this configuration has replaced the log."""
        self._indexes = [index]
        self._configurations = [configuration]
        self.latest_index, self.latest = index, configuration
