"""Requests for the routes of the gateway: those that are compared with Consul, and more."""

import base64
import re
from collections.abc import Iterator
from typing import Final
from unittest.mock import MagicMock

import dns.message

from rostra.gateway.routes import build_table
from rostra.gateway.settings import GatewaySettings

from ....interop.access.agents import GOSSIP_KEY
from ....interop.gateway.acl_requests import LAST, REQUESTS
from .calls import Sample, filled
from .records import METHOD_CONFIG, OTHER_KEY, new_id

TABLE: Final = build_table(MagicMock(), GatewaySettings())[0]
ROUTES: Final = {f"{route.method} {route.path}": route for route in TABLE.routes}
DNS_QUESTION: Final = dns.message.make_query("medlar.service.consul", "SRV", id=0).to_wire()

MORE: Final = """
GET /
GET /v1/openapi.json
GET /v1/openapi.html
GET /dns-query?dns=$question
POST /dns-query $message
GET /v1/catalog/services?cached
GET /v1/operator/usage
GET /v1/internal/ui/services
GET /v1/health/service/medlar?cached
GET /v1/health/service/medlar?stale
GET /v1/catalog/nodes?index=1&wait=1ms
GET /v1/kv/tulip/open?index=1&wait=1ms
GET /v1/kv/?recurse&stale
GET /v1/kv-history/app/x
GET /v1/kv-history/app/?recurse
DELETE /v1/kv-history/app/lock
GET /v1/operator/kv-history
PUT /v1/operator/kv-history/new/
DELETE /v1/operator/kv-history/spare/
GET /v1/query/laurel/execute?cached
GET /v1/agent/version
GET /v1/agent/processes
GET /v1/agent/refused
GET /v1/connect/ca/roots
GET /v1/agent/connect/ca/roots?pem=true
GET /v1/agent/metrics?format=prometheus
PUT /v1/agent/check/warn/clover
PUT /v1/agent/check/fail/clover
PUT /v1/agent/maintenance?enable=true
PUT /v1/agent/service/maintenance/quince?enable=true
PUT /v1/catalog/maintenance/n1?enable=true
GET /v1/operator/autopilot/state
GET /v1/operator/keyring?local-only=true
POST /v1/operator/keyring {"Key":"$other_key"}
DELETE /v1/operator/keyring {"Key":"$other_key"}
DELETE /v1/kv/tulip/open
DELETE /v1/kv/tulip/?recurse
GET /v1/console/now
GET /v1/console/services
GET /v1/console/nodes
GET /v1/console/instances?service=medlar
GET /v1/console/changes
GET /v1/console/history?service=medlar
GET /v1/console/rights
GET /v1/console/impact?node=sycamore
GET /v1/console/locks
GET /v1/console/find?q=a
GET /v1/console/cluster
GET /v1/console/status
GET /v1/console/dns?name=medlar.service.consul
GET /v1/console/traffic
GET /v1/console/coordinates
GET /v1/console/watch?list=services
GET /v1/console/watch?list=cluster
POST /v1/acl/login {"AuthMethod":"method","BearerToken":"not valid"}
GET /v1/acl/oidc/methods
POST /v1/acl/oidc/auth-url {"AuthMethod":"method","RedirectURI":"not valid"}
POST /v1/acl/oidc/callback {"AuthMethod":"method","State":"not valid","Code":"not valid"}
POST /v1/internal/acl/authorize [{"Resource":"key","Segment":"mine","Access":"read"}]
PUT /v1/acl/explain {"Method":"GET","Path":"/v1/kv/mine"}
GET /v1/acl/templated-policies
GET /v1/acl/templated-policy/name/builtin/service
POST /v1/acl/templated-policy/preview/builtin/service {"Name":"web"}
PUT /v1/acl/token {"Policies":[{"Name":"global-management"}]}
GET /v1/acl/token/$accessor
PUT /v1/acl/token/$accessor {"Policies":[{"Name":"global-management"}]}
PUT /v1/acl/token/$accessor/clone {}
GET /v1/operator/secrets
PUT /v1/operator/secrets/gossip-key
PUT /v1/operator/secrets/authority
PUT /v1/operator/secrets/backup-key {"Key":"age1"}
GET /v1/operator/secrets/holders
PUT /v1/operator/secrets/token {}
PUT /v1/operator/secrets/export
GET /v1/links
PUT /v1/links/inbound/east {}
DELETE /v1/links/inbound/east
PUT /v1/links/outbound {}
DELETE /v1/links/outbound/west
PUT /v1/acl/invitation {}
GET /v1/acl/invitations
DELETE /v1/acl/invitation/$accessor
GET /v1/acl/nodes
GET /v1/acl/token-uses/$accessor
PUT /v1/acl/node/nobody {"Policies":[]}
DELETE /v1/acl/node/nobody
DELETE /v1/acl/token/$accessor
GET /v1/acl/policy/$policy
GET /v1/acl/policy/name/canary-2
PUT /v1/acl/policy/$policy {"Name":"changed"}
DELETE /v1/acl/policy/$policy
PUT /v1/acl/role {"Name":"new"}
GET /v1/acl/role/$role
GET /v1/acl/role/name/canary-2
PUT /v1/acl/role/$role {"Name":"changed"}
DELETE /v1/acl/role/$role
PUT /v1/acl/auth-method {"Name":"new","Type":"jwt","Config":$config}
GET /v1/acl/auth-method/method
PUT /v1/acl/auth-method/spare {"Name":"spare","Type":"jwt","Config":$config}
DELETE /v1/acl/auth-method/spare
PUT /v1/acl/binding-rule {"AuthMethod":"method","BindType":"service","BindName":"new"}
GET /v1/acl/binding-rule/$rule
PUT /v1/acl/binding-rule/$rule {"AuthMethod":"method","BindType":"service","BindName":"changed"}
DELETE /v1/acl/binding-rule/$rule
"""
DISRUPTIVE: Final = f"""
PUT /v1/acl/bootstrap
PUT /v1/acl/bootstrap {{"BootstrapSecret":"{new_id()}"}}
POST /v1/acl/logout
PUT /v1/agent/token/default {{"Token":"$secret"}}
PUT /v1/snapshot x
POST /v1/operator/raft/transfer-leader
DELETE /v1/operator/raft/peer?address=$last_server
PUT /v1/agent/force-leave/$last_name
{LAST}
"""
NOT_HERE: Final = (
    "DELETE /v1/operator/raft/peer?address=127.0.0.1:1",  # DISRUPTIVE has these two
    "PUT /v1/snapshot x",
    "GET /v1/query/acanthus/execute",  # it acts for the token of the query, not of the caller
)
"""Shared requests that are not sent."""

NO_RECORD: Final = re.compile(r"absent|00000000-1111")
LISTS: Final = re.compile(r'^GET /v1/kv(-history)?/.*\?(recurse|keys)|^GET /v1/kv/.*index=|"Verb":"get|token/self')
"""A transaction leaves out what may not be read. A blocking query finds no hidden key. Callers may read their own token."""

_CONSTANTS: Final = {
    "$question": base64.urlsafe_b64encode(DNS_QUESTION).decode().rstrip("="),
    "$message": DNS_QUESTION.decode("latin-1"),
    "$other_key": OTHER_KEY,
    "$key": GOSSIP_KEY,
    "$config": METHOD_CONFIG,
    "new $count": "new-7",
    "$count": "7",
    '/$query {"Name":"$session"': '/$query {"Name":"renamed"',
}


def _samples() -> Iterator[Sample]:
    harmless = [line.rpartition(" | ")[2] for line in f"{REQUESTS}{MORE}".split("\n") if line and line not in NOT_HERE]
    disruptive = DISRUPTIVE.strip().split("\n")
    for line in [*harmless, *disruptive]:
        method, target, *_ = line.split(" ")
        found = TABLE.find(target.partition("?")[0])
        assert found is not None, f"no route for {line}"
        yield Sample(
            f"{method} {found[1][method].path}",
            filled(line, _CONSTANTS),
            is_filtered=bool(LISTS.search(line)),
            has_no_record=bool(NO_RECORD.search(line)),
            is_disruptive=line in disruptive,
        )


SAMPLES: Final = tuple(_samples())
