"""What a token may do, and why.

``/v1/internal/acl/authorize`` is what Consul's console uses. Only rostra has ``/v1/acl/explain``.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import UNSET, Struct, UnsetType, field

from rostra.common.access.levels import WHOLE
from rostra.common.access.questions import Question, Verdict, check_number, parse_question
from rostra.errors import BadRequest
from rostra.gateway.api.acl.logins import DECODING
from rostra.gateway.api.base.request_rights import Asked, is_permitted, rights_of
from rostra.gateway.api.base.upstreams import AclApi
from rostra.gateway.http.answer import Answer, HttpError
from rostra.gateway.http.bodies import Body, decode_body
from rostra.gateway.http.render import render_json
from rostra.gateway.http.request import Request
from rostra.gateway.settings import GatewaySettings


class QuestionBody(Body):
    """A question of ``POST /v1/internal/acl/authorize``."""

    resource: str = ""
    segment: str = ""
    access: str = ""


class ExplainBody(Body):
    """``PUT /v1/acl/explain``. ``names`` has names that the request has in its body, by resource: ``{"service": "web"}``."""

    token: str = ""
    method: str = "GET"
    path: str = ""
    names: dict[str, str] = {}


class AnswerRecord(Struct, rename="pascal"):
    """A question with its answer."""

    resource: str
    segment: str | UnsetType
    access: str
    allow: bool


class DecisionRecord(Struct, rename="pascal"):
    """A right that a request needs. ``prefix``: on every name that begins with ``name``. ``hides``: without the right, the request
    succeeds, but its answer lacks the entries."""

    resource: str
    name: str
    access: str
    allowed: bool
    granted: str
    policy: str
    rule: str
    line: int
    prefix: bool | UnsetType = UNSET
    hides: bool | UnsetType = UNSET


class ExplanationRecord(Struct, rename="pascal"):
    """Whether a request succeeds, and the reasons."""

    accessor_id: str = field(name="AccessorID")
    allowed: bool
    decisions: list[DecisionRecord]


class QuestionEndpoints:
    """Each public method is an endpoint."""

    def __init__(self, acl: AclApi, settings: GatewaySettings) -> None:
        self._acl = acl
        self._settings = settings

    async def authorize(self, request: Request) -> Answer:
        """Answers questions about the token of the request."""
        asked = decode_body(request.body, list[QuestionBody], DECODING)
        try:
            check_number(len(asked))
            questions = [parse_question(each.resource, each.access, each.segment) for each in asked]
        except BadRequest as error:
            raise HttpError(400, f"Bad request: {error}") from None
        _, verdicts = await self._explain(request, questions)
        answers = [
            AnswerRecord(each.resource, each.segment or UNSET, each.access, verdict.allowed)
            for each, verdict in zip(asked, verdicts, strict=True)
        ]
        return render_json(request, answers, self._settings)

    async def explain(self, request: Request) -> Answer:
        """Explains what a token may do with a request. For the token of another one by its accessor ID, acl:read is needed."""
        wish = decode_body(request.body, ExplainBody, DECODING)
        rights = rights_of(wish.method.upper(), wish.path, self._settings.node_name, wish.names)
        accessor_id, verdicts = await self._explain(request, [right.question for right in rights], wish.token)
        decisions = [_decision(right, verdict) for right, verdict in zip(rights, verdicts, strict=True)]
        allowed = is_permitted(rights, [verdict.allowed for verdict in verdicts])
        return render_json(request, ExplanationRecord(accessor_id, allowed, decisions), self._settings)

    async def _explain(self, request: Request, questions: Sequence[Question], token: str = "") -> tuple[str, Sequence[Verdict]]:
        return await self._acl.explain(questions, token)


def _decision(asked: Asked, verdict: Verdict) -> DecisionRecord:
    question = asked.question
    return DecisionRecord(
        resource=question.resource.value,
        name=question.name,
        access=question.level.word,
        allowed=verdict.allowed,
        granted=verdict.granted.word,
        policy=verdict.policy,
        rule=verdict.rule,
        line=verdict.line,
        prefix=(question.is_prefix and question.resource not in WHOLE) or UNSET,
        hides=asked.right.hides or UNSET,
    )
