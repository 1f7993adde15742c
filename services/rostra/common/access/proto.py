"""Converts authorization checks and their decisions to and from protobuf messages."""

from __future__ import annotations

from rostra.common.access.levels import Level
from rostra.common.access.questions import Question, Verdict, parse_question
from rostra.v1 import acl_pb2


def question_to_proto(question: Question) -> acl_pb2.AclQuestion:
    return acl_pb2.AclQuestion(
        resource=question.resource, access=question.level.word, name=question.name, prefix=question.is_prefix, any_below=question.is_any
    )


def question_from_proto(message: acl_pb2.AclQuestion) -> Question:
    return parse_question(message.resource, message.access, message.name, is_prefix=message.prefix, is_any=message.any_below)


def verdict_to_proto(verdict: Verdict) -> acl_pb2.AclDecision:
    return acl_pb2.AclDecision(
        allowed=verdict.allowed, granted=verdict.granted.word, policy=verdict.policy, rule=verdict.rule, line=verdict.line
    )


def verdict_from_proto(message: acl_pb2.AclDecision) -> Verdict:
    return Verdict(message.allowed, Level[message.granted.upper()], message.policy, message.rule, message.line)
