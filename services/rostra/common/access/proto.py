"""Converts authorization checks and their decisions to and from protobuf messages."""

from rostra.common.access.authorization_checks import AuthorizationCheck, AuthorizationDecision, parse_authorization_check
from rostra.common.access.levels import Level
from rostra.v1 import acl_pb2


def authorization_check_to_proto(check: AuthorizationCheck) -> acl_pb2.AclQuestion:
    return acl_pb2.AclQuestion(
        resource=check.resource, access=check.level.word, name=check.name, prefix=check.is_prefix, any_below=check.is_any
    )


def authorization_check_from_proto(message: acl_pb2.AclQuestion) -> AuthorizationCheck:
    return parse_authorization_check(message.resource, message.access, message.name, is_prefix=message.prefix, is_any=message.any_below)


def decision_to_proto(decision: AuthorizationDecision) -> acl_pb2.AclDecision:
    return acl_pb2.AclDecision(
        allowed=decision.allowed, granted=decision.granted.word, policy=decision.policy, rule=decision.rule, line=decision.line
    )


def decision_from_proto(message: acl_pb2.AclDecision) -> AuthorizationDecision:
    return AuthorizationDecision(message.allowed, Level[message.granted.upper()], message.policy, message.rule, message.line)
