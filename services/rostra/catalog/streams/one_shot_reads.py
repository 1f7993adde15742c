"""Serves one-shot reads: reads of one service, node or session directly from the catalog's state, without a subscription or a publisher.

The client is a hub, which manages the cached views of one process. A hub may cache the response under a number of its choice, the *mark*.
The server then notifies it once, when the topic next changes (``topics.kept_responses``). ``keeper`` is the server's record of one hub's
cached responses. A ``KeptNotice`` confirms a response, gives the index at which it changed, or, with neither, says that the server does not
track it. A token's *visible set* identifies what it may see.
"""

from rostra.catalog.selection.small import SmallReads
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.store.topic_types import exists, normalized
from rostra.catalog.store.visibility import limited
from rostra.catalog.streams.watch_stream import SendPart, SendResumed
from rostra.catalog.topics.kept_responses import ClientCache
from rostra.catalog.topics.publisher import MAX_PART_BYTES, EncodedPart
from rostra.catalog.topics.topic_parts import encode_entry
from rostra.common.access.caller import Caller
from rostra.common.model.access import ANONYMOUS_SECRET
from rostra.common.model.log_position import LogPosition, Relation
from rostra.common.model.packed_instances import pack
from rostra.common.model.topics import ACCESS_TOPIC, NAMED, Topic, TopicKind
from rostra.common.role_clients.messages import KeptNotice, SnapshotPart
from rostra.v1 import catalog_stream_pb2
from rostra.views.view import name_bytes


class SendPacked(SendPart, frozen=True):
    """A response about a service whose entries are in rostra's compact encoding (``pack``) instead of protobuf."""


class OneShotReads:
    """Serves the one-shot reads that arrive on Watch streams, and implements ``InProcessTopics`` for the hub of this process."""

    def __init__(self, parts: CatalogParts) -> None:
        self._driver = parts.driver
        self._access = parts.access
        self._small_reads = SmallReads(parts)

    @property
    def applied_index(self) -> int:
        return self._driver.state.applied_index

    @property
    def position(self) -> LogPosition:
        return self._driver.state.position

    def version(self, topic: Topic) -> tuple[int, int]:
        """Returns the indexes of the last change of the topic and of the last change of access control."""
        topics = self._driver.state.topics
        return topics.of(Topic(topic.kind, topic.name)), topics.of(ACCESS_TOPIC)

    def read(self, topic: Topic, secret: str, seen: LogPosition) -> SnapshotPart | None:
        """Returns what the token may see of a topic, for the hub of this process.

        Returns None if the hub must use its stream: the token is not known here, reads are refused, the log position ``seen`` is not in
        this log, or the topic is large.
        """
        caller = self._access.caller_now(secret or ANONYMOUS_SECRET)
        if caller is None or self._access.refusal or self._driver.state.relation(seen) is not Relation.SAME:
            return None
        return self._content(Topic(topic.kind, topic.name), caller)

    def respond(
        self, request: catalog_stream_pb2.Subscribe, topic: Topic, caller: Caller, *, resumes: bool, may_pack: bool, is_fresh: bool
    ) -> SendPart | SendResumed | None:
        """Returns the response to ``Subscribe.once``, or None if the topic needs a regular subscription. ``resumes`` says that the hub has
        a copy from this cluster, which is only confirmed if it is still current. ``may_pack`` permits the compact encoding. ``is_fresh``
        says that the state is as fresh as the request requires."""
        if topic.kind not in NAMED and topic.kind is not TopicKind.SESSION:
            return None
        topic = normalized(topic)
        if resumes and request.visible_set == self._visible_set(topic, caller):
            index = self._driver.state.topics.of(topic)
            if request.resume_index >= index:
                return SendResumed(request.subscription, index, once=True, fresh=is_fresh)
        content = self._content(topic, caller)
        if content is None:
            return None
        if may_pack and topic.kind is TopicKind.SERVICE and len(packed := pack(content.entries)) <= MAX_PART_BYTES:
            part = EncodedPart(content.index, packed, more=False, hides=content.hides)
            return SendPacked(request.subscription, part, content.visible_set, once=True, fresh=is_fresh)
        encoded = b""
        for entry in content.entries:
            encoded += encode_entry(entry)
            if len(encoded) > MAX_PART_BYTES:
                return None
        part = EncodedPart(content.index, encoded, more=False, hides=content.hides)
        return SendPart(request.subscription, part, content.visible_set, once=True, fresh=is_fresh)

    def remember(self, keeper: ClientCache, mark: int, topic: Topic, index: int) -> None:
        """Registers a response that the hub caches, so that the hub is notified when the topic changes.

        A name that does not exist is not registered, because the hub never serves an empty response from its cache. For a very long name
        (``name_bytes`` is not 0), the hub is notified immediately that the response is not tracked.
        """
        topic = normalized(topic)
        if topic.kind not in NAMED:  # a session is never served from the cache
            return
        if name_bytes(topic):
            keeper.notify(KeptNotice(mark))
        elif exists(self._driver.state.store, topic) or index > self._driver.state.applied_index:  # a server that lags may lack the name
            self._driver.publications.kept_responses.add(keeper, mark, topic, index)

    def confirm(self, keeper: ClientCache, mark: int, topic: Topic, index: int) -> None:
        """Handles the hub's request ``Keep``: reports whether a cached response is still current, and if so registers it.

        This needs no token, because any one-shot read reveals the index of a name too.
        """
        if topic.kind not in NAMED or name_bytes(topic):
            keeper.notify(KeptNotice(mark))
        elif (changed_index := self._driver.state.topics.of(normalized(topic))) > index:
            keeper.notify(KeptNotice(mark, changed_index))
        else:
            self.remember(keeper, mark, topic, index)
            keeper.notify(KeptNotice(mark, is_confirmed=True))

    def _visible_set(self, topic: Topic, caller: Caller) -> str:
        return limited(topic, caller).visible_set if self._access.is_on else ""

    def _content(self, topic: Topic, caller: Caller) -> SnapshotPart | None:
        """Returns the entries of a topic that the caller may see, or None if the topic is large."""
        if (found := self._small_reads.entries(topic, caller)) is None:
            return None
        return SnapshotPart(0, found.index, found.entries, visible_set=self._visible_set(topic, caller), hides=found.hides, once=True)
