import pytest

from rostra.common.access import Caller, Level, Permissions, Policy, Resource, read_rules
from rostra.common.access.caller import ReportingCaller, unrestricted
from rostra.errors import PermissionDenied

RULES = 'service "web" { policy = "read" }\nkey_prefix "app/" { policy = "write" }\nkey "app/secret" { policy = "deny" }'


def permissions() -> Permissions:
    return Permissions([Policy("p", read_rules(RULES).rules)], datacenter="dc1", default=Level.DENY)


def test_a_missing_right_is_an_error_that_names_token_right_and_thing():
    caller = Caller("1234", permissions())
    caller.require(Resource.SERVICE, Level.READ, "web")
    with pytest.raises(PermissionDenied) as refused:
        caller.require(Resource.SERVICE, Level.WRITE, "web")
    assert str(refused.value) == """Permission denied: token with AccessorID '1234' lacks permission 'service:write' on "web\""""
    with pytest.raises(PermissionDenied, match=r"lacks permission 'operator:read'$"):
        caller.require(Resource.OPERATOR, Level.READ)


def test_a_prefix_needs_the_right_on_each_name():
    caller = Caller("1234", permissions())
    caller.require_all(Resource.KEY, Level.WRITE, "app/d")
    with pytest.raises(PermissionDenied):
        caller.require_all(Resource.KEY, Level.WRITE, "app/")


def test_a_report_allows_everything_and_lists_what_is_missing():
    missing = []
    caller = ReportingCaller("1234", permissions(), missing.append)
    caller.require(Resource.SERVICE, Level.WRITE, "web")
    caller.require(Resource.SERVICE, Level.READ, "web")
    assert missing == [caller.refusal(Resource.SERVICE, Level.WRITE, "web")]
    assert caller.visible_set(Resource.SERVICE) == unrestricted().visible_set(Resource.SERVICE)


def test_access_control_itself_is_guarded_also_while_it_only_reports():
    missing = []
    caller = ReportingCaller("1234", permissions(), missing.append)
    with pytest.raises(PermissionDenied):
        caller.require(Resource.ACL, Level.READ)
    assert missing == [caller.refusal(Resource.ACL, Level.READ)]


def test_without_access_control_everything_is_allowed():
    for resource in Resource:
        unrestricted().require(resource, Level.WRITE, "anything")
