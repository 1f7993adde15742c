"""The fast path for *small reads* on a server: serves a key, a service or a node from the catalog in this process, straight from the bytes
of the request (docs/design/gateway.md). A read's *template* holds everything that the route and the query determine, and renders the
response for any name.

For requests with the same headers, route and query, the normal request steps (``RequestCycle``) always reach the same decision: no rule
refuses the request, and it uses a certain read template. The *memo*, a cache that recognizes such requests without parsing them, therefore
caches that decision. Only the name, the token and the trace headers may differ. The catalog still checks the permissions of each request.
"""

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from rostra.common.listener.rates import Rates
from rostra.common.tracing.steps import is_recording
from rostra.common.tracing.traces import ID_KEY, PARENT_KEY, accept
from rostra.gateway.http.browsers import is_from_browser
from rostra.gateway.http.compression import LARGE_BYTES, MIN_BYTES, accepts_gzip, compressed_now
from rostra.gateway.http.request_token import TOKEN_KEY, token_in
from rostra.gateway.http.response import KEEP_ALIVE, LENGTH, DateHeader, encode_head, with_request_id
from rostra.gateway.reads.templates import KeyReadTemplate, ReadTemplate
from rostra.gateway.server.guard import Guard
from rostra.gateway.server.request_log import RequestLog
from rostra.gateway.server.router import Head, Router
from rostra.gateway.server.rules import Rules
from rostra.gateway.server.small_reads import SmallReads

ABSENT: Final = -1
MAX_NAMES: Final = 4096
"""Maximum number of remembered names. A full set is cleared."""


class CachedDecision(Struct, frozen=True):
    """What the headers, route and query of a request determine. The last three fields are positions of headers in the list of those whose
    values may vary, or ``ABSENT``."""

    template: ReadTemplate
    gzip: bool
    secret: str
    """The request's token, unless it is in a varying header."""
    token_position: int
    id_position: int
    parent_position: int


class FastPath:
    """The fast path of one listener. Requests that it cannot serve take the normal steps."""

    def __init__(
        self, small_reads: SmallReads, router: Router, guard: Guard, rules: Rules, rates: Rates, log: RequestLog, date: DateHeader
    ) -> None:
        self._small_reads = small_reads
        self._router = router
        self._guard = guard
        self._rules = rules
        self._rates = rates
        self._log = log
        self._date = date
        self._left_to_views: set[bytes] = set()
        """Names of services and nodes for which ``read_name_now`` has declined, usually because they were read before. Trying the fast path
        again would only slow them down."""

    def decide(self, head: Head, varying: Sequence[str]) -> CachedDecision | None:
        """Returns the decision for all requests that differ from this one only in the name and in the values of the ``varying`` headers.
        Returns None if a rule may refuse some of them, or if no such request has produced a template yet."""
        headers, parameters = head.headers, head.parameters
        if parameters is None or self._rules.blocks_paths or is_from_browser(headers) or (template := self._router.template(head)) is None:
            return None
        token, request_id, parent = (varying.index(each) if each in varying else ABSENT for each in (TOKEN_KEY, ID_KEY, PARENT_KEY))
        if (ID_KEY in headers and request_id == ABSENT) or (PARENT_KEY in headers and parent == ABSENT):
            return None
        gzip = accepts_gzip(headers.get("accept-encoding", ""))
        if token == ABSENT or parameters.get("token"):
            return CachedDecision(template, gzip, token_in(parameters, headers), ABSENT, request_id, parent)
        return CachedDecision(template, gzip, "", token, request_id, parent)

    def response(self, decision: CachedDecision, name: bytes, values: Sequence[bytes]) -> bytes:
        """Returns the encoded response, for a keep-alive connection. Returns empty bytes if the request must take the normal steps."""
        template = decision.template
        if (
            (name in self._left_to_views and not isinstance(template, KeyReadTemplate))
            or self._rates.is_on
            or self._log.is_enabled()
            or is_recording()
        ):
            return b""
        given = decision.secret if decision.token_position == ABSENT else values[decision.token_position].decode()
        secret = given or self._guard.default_token()
        try:
            if isinstance(template, KeyReadTemplate):
                response = self._small_reads.read_keys_now(template, name, secret) if name or template.is_list else None
            else:
                permissions = self._guard.permissions_now(secret)
                response = None if permissions is None else self._small_reads.read_name_now(template, name.decode(), secret, permissions)
                if response is None:
                    self._leave_to_views(name)
        except Exception:  # the normal steps hit the bug again, and report it
            return b""
        if response is None or len(response.body) >= LARGE_BYTES:
            return b""
        if decision.gzip and len(response.body) >= MIN_BYTES:
            response = compressed_now(response)
        response_head = encode_head(
            response.status, (*response.headers, *self._rules.headers), self._date.now(), LENGTH % len(response.body), KEEP_ALIVE
        )
        if decision.id_position != ABSENT or decision.parent_position != ABSENT:
            request_id = "" if decision.id_position == ABSENT else values[decision.id_position].decode()
            if trace := accept(request_id, "" if decision.parent_position == ABSENT else values[decision.parent_position].decode()):
                response_head = with_request_id(response_head, trace)
        return response_head + response.body

    def _leave_to_views(self, name: bytes) -> None:
        if len(self._left_to_views) >= MAX_NAMES:
            self._left_to_views.clear()
        self._left_to_views.add(name)
