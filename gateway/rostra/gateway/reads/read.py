"""A prepared read: a ``Lookup``, which says what to render from the views, together with the options of one request. The router reuses it
for further requests with the same URL."""

from msgspec.structs import replace

from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.topics import Topic
from rostra.gateway.http.request import ReadOptions
from rostra.gateway.reads.anonymous import TokenNeed
from rostra.gateway.reads.lookup import Lookup, Match
from rostra.gateway.reads.resultsets import ResultSet, Variant


class Read:
    """One prepared read. All reads with the same lookup and filter share ``results``, the cached response."""

    __slots__ = (
        "consistency",
        "filter_text",
        "gzip",
        "is_cached",
        "lookup",
        "match",
        "near",
        "options",
        "pretty",
        "restricted",
        "results",
        "token_need",
        "topics",
        "variant",
    )

    def __init__(
        self,
        lookup: Lookup,
        results: ResultSet,
        options: ReadOptions,
        *,
        topics: tuple[Topic, ...] = (),
        filter_text: str = "",
        match: Match | None = None,
        pretty: bool = False,
        cacheable: bool = False,
        near: str = "",
        gzip: bool = False,
        token_need: TokenNeed = TokenNeed.NEVER,
        restricted: tuple[bool, ...] = (),
    ) -> None:
        self.lookup = lookup
        self.topics = topics or lookup.topics
        """The topics of the lookup, as the token of the request may see them."""
        self.filter_text = filter_text
        self.results = results
        self.options = options
        self.match = match
        self.pretty = pretty
        self.near = near
        self.gzip = gzip
        self.token_need = token_need
        self.restricted = restricted
        """For each topic, whether the token's rules could hide entries; see ``restricted_topics``."""
        self.is_cached = cacheable and options.cached
        self.consistency = Consistency.STALE if self.is_cached else options.consistency
        """Consistency to request from the views. ``?cached`` reads the view as it is: like Consul's cache, it is kept up to date in the
        background (https://developer.hashicorp.com/consul/api-docs/features/caching)."""
        self.variant: Variant = (pretty, gzip, self.is_cached, options.consistency.value, token_need, restricted)
        """Key of this read's responses in ``results.encoded_responses``."""

    def with_staleness_limit(self, contact: Contact) -> Read:
        """Returns this read, or a copy with default consistency if the views are older than its ``max_stale``. ``contact`` is the server's
        last heartbeat, which says how fresh they are."""
        limit_s = self.options.max_stale_s
        if not limit_s or (contact.caught_up and contact.last_contact_ms <= limit_s * 1000):
            return self
        options = replace(self.options, consistency=Consistency.DEFAULT, max_stale_s=0.0)
        return Read(self.lookup, self.results, options, topics=self.topics, filter_text=self.filter_text, match=self.match,
                    pretty=self.pretty, near=self.near, gzip=self.gzip, token_need=self.token_need, restricted=self.restricted)  # fmt: skip
