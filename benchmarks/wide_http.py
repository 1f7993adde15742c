"""The HTTP rows of the wide benchmark, and the reasons why some routes have none."""

import base64
from collections.abc import Iterator
from functools import partial
from typing import Final

import dns.message
from wide_cases import Group, HttpCase
from wide_data import Access

REGISTER: Final = (
    'PUT /v1/catalog/register {"Node":"$new","Address":"10.9.0.1","Service":{"ID":"$new","Service":"$new","Port":80},'
    '"Check":{"CheckID":"alive","Name":"alive","Status":"passing","ServiceID":"$new"}}'
)
DEREGISTER: Final = 'PUT /v1/catalog/deregister {"Node":"$new"}'
PUT_KEY: Final = "PUT /v1/kv/$app-new/$new value-$count"
DELETE_KEY: Final = "DELETE /v1/kv/$app-new/$new"
CREATE_SESSION: Final = 'PUT /v1/session/create {"Name":"$new","TTL":"1h","LockDelay":"0s"}'
DESTROY_SESSION: Final = "PUT /v1/session/destroy/$id"
ACQUIRE: Final = "PUT /v1/kv/$app-new/$new?acquire=$id holder"
CREATE_QUERY: Final = 'POST /v1/query {"Name":"$new","Service":{"Service":"$service"}}'
DELETE_QUERY: Final = "DELETE /v1/query/$id"
ADD_SERVICE: Final = 'PUT /v1/agent/service/register {"Name":"$new","Port":80,"Check":{"TTL":"1h","Status":"passing"}}'
REMOVE_SERVICE: Final = "PUT /v1/agent/service/deregister/$new"
ADD_CHECK: Final = 'PUT /v1/agent/check/register {"Name":"$new","ServiceID":"$local","TTL":"1h","Status":"passing"}'
REMOVE_CHECK: Final = "PUT /v1/agent/check/deregister/$new"
KEEP_HISTORY: Final = "PUT /v1/operator/kv-history/$new/"
DROP_HISTORY: Final = "DELETE /v1/operator/kv-history/$new/"
PUT_VERSION: Final = "PUT /v1/kv/$new/key value-$count"
DELETE_VERSION: Final = "DELETE /v1/kv/$new/key"
LOGIN: Final = 'POST /v1/acl/login {"AuthMethod":"$method","BearerToken":"$jwt"}'
INVITE: Final = 'PUT /v1/acl/invitation {"TTL":"1h"}'
REVOKE_INVITATION: Final = "DELETE /v1/acl/invitation/$id"
INVITE_LINK: Final = 'PUT /v1/links/inbound/$new {"Policies":["$policy_name"]}'
REVOKE_LINK: Final = "DELETE /v1/links/inbound/$new"
ACL_BODIES: Final = {
    "token": '{"Description":"$new","Policies":[{"Name":"$policy_name"}]}',
    "policy": '{"Name":"$new","Rules":"key \\"$new\\" { policy = \\"read\\" }"}',
    "role": '{"Name":"$new","Policies":[{"Name":"$policy_name"}]}',
    "binding-rule": '{"AuthMethod":"$method","BindType":"service","BindName":"$new"}',
    "auth-method": '{"Name":"$new","Type":"jwt","Config":$config}',
}
_QUESTION: Final = dns.message.make_query("consul.service.consul", "A", id=0).to_wire()

row = HttpCase
polled = partial(row, group=Group.AGENT)
write = partial(row, group=Group.CROSSING)
ours = partial(row, only_rostra=True)
acl = partial(row, needs=Access.ON, admin=True)
secure = partial(row, needs=Access.SECURE, admin=True, only_rostra=True)


def acl_record(kind: str) -> tuple[str, str]:
    """Returns the requests that create and delete an ACL record."""
    return f"PUT /v1/acl/{kind} {ACL_BODIES[kind]}", f"DELETE /v1/acl/{kind}/{'$new' if kind == 'auth-method' else '$id'}"


def _acl_writes() -> Iterator[HttpCase]:
    for kind, body in ACL_BODIES.items():
        create, delete = acl_record(kind)
        changed = f'{{"Description":"changed",{body[1:].replace('"Description":"$new",', "")}'
        yield acl(create, after=[delete], group=Group.CROSSING)
        yield acl(f"PUT {delete.split()[1]} {changed}", before=[create], after=[delete], expect="changed", group=Group.CROSSING)
        yield acl(delete, before=[create], expect="true", group=Group.CROSSING)


_CATALOG: Final = (
    row("GET /v1/catalog/nodes"),
    row("GET /v1/catalog/nodes?stale"),
    row("GET /v1/catalog/nodes?consistent"),
    row("GET /v1/catalog/nodes?node-meta=rack:r0"),
    row("GET /v1/catalog/nodes?filter=Meta.rack==r0"),
    polled("GET /v1/catalog/nodes?near=$placed_node"),
    row("GET /v1/catalog/services"),
    row("GET /v1/catalog/services?node-meta=rack:r0"),
    row("GET /v1/catalog/service/$service", expect="$service"),
    row("GET /v1/catalog/service/$wide"),
    row("GET /v1/catalog/node/$node", expect="$node"),
    row("GET /v1/catalog/node-services/$node", expect="$node"),
    polled("GET /v1/catalog/datacenters"),
    row("GET /v1/health/node/$node", expect="$node"),
    row("GET /v1/health/checks/$service", expect="$service"),
    row("GET /v1/health/service/$service?passing", expect="$service"),
    row("GET /v1/health/service/$service?passing&tag=v1", expect="$service"),
    row("GET /v1/health/service/$service?consistent", expect="$service"),
    row("GET /v1/health/service/$service?cached", expect="$service"),
    row("GET /v1/health/service/$service?filter=Service.Port==8000", expect="$service"),
    polled("GET /v1/health/service/$service?near=_agent", expect="$service"),
    row("GET /v1/health/service/$wide?passing"),
    row("GET /v1/health/service/no-$service", expect="[]"),
    row("GET /v1/health/state/any"),
    row("GET /v1/health/state/critical", expect="[]"),
    row("GET /v1/internal/ui/services"),
    ours("GET /v1/operator/usage", admin=True),
    row("GET /v1/coordinate/datacenters"),
    polled("GET /v1/coordinate/nodes"),
    row("GET /v1/coordinate/node/$placed_node"),
    write("GET /v1/health/service/$new", note="first read", expect="$new", before=[REGISTER], after=[DEREGISTER]),
    write("GET /v1/catalog/node/$new", note="first read", expect="$new", before=[REGISTER], after=[DEREGISTER]),
    write(REGISTER, expect="true", after=[DEREGISTER]),
    write(DEREGISTER, expect="true", before=[REGISTER]),
    write('PUT /v1/coordinate/update {"Node":"$placed_node","Coord":$coordinate}', admin=True),
    ours("PUT /v1/catalog/maintenance/$agent?enable=true&service=$new", before=[ADD_SERVICE], after=[REMOVE_SERVICE]),
)
_KEYS: Final = (
    row("GET /v1/kv/$key", expect="$key"),
    row("GET /v1/kv/$key?raw", expect="$key"),
    row("GET /v1/kv/$key?consistent", expect="$key"),
    row("GET /v1/kv/$key-absent", status=404, expect=""),
    row("GET /v1/kv/$prefix?recurse", expect="$prefix"),
    row("GET /v1/kv/$prefix?keys", expect="$prefix"),
    row("GET /v1/kv/$app/?recurse"),
    row("GET /v1/kv/$app/?keys&separator=/"),
    write("GET /v1/kv/$app-new/$new", note="first read", expect="$new", before=[PUT_KEY], after=[DELETE_KEY]),
    write(PUT_KEY, expect="true", after=[DELETE_KEY]),
    write("PUT /v1/kv/$app-new/$new?cas=0 value", expect="true", after=[DELETE_KEY]),
    write(ACQUIRE, expect="true", before=[CREATE_SESSION], after=[DELETE_KEY, DESTROY_SESSION]),
    write("PUT /v1/kv/$app-new/$new?release=$id", expect="true", before=[CREATE_SESSION, ACQUIRE], after=[DELETE_KEY, DESTROY_SESSION]),
    write(DELETE_KEY, expect="true", before=[PUT_KEY]),
    write("DELETE /v1/kv/$app-new/$new/?recurse", expect="true", before=["PUT /v1/kv/$app-new/$new/key value"]),
    write('PUT /v1/txn [{"KV":{"Verb":"get","Key":"$key"}}]', note="get", expect="$key", is_read=True),
    write('PUT /v1/txn [{"KV":{"Verb":"set","Key":"$app-new/$new","Value":"dmFsdWU="}}]', note="set", expect="$new", after=[DELETE_KEY]),
    ours("GET /v1/kv-history/$new/key", expect="$new", before=[KEEP_HISTORY, PUT_VERSION], after=[DELETE_VERSION, DROP_HISTORY]),
    ours("DELETE /v1/kv-history/$new/key", admin=True, before=[KEEP_HISTORY, PUT_VERSION, DELETE_VERSION], after=[DROP_HISTORY]),
    ours("GET /v1/operator/kv-history", admin=True, expect="$new", before=[KEEP_HISTORY], after=[DROP_HISTORY]),
    ours(KEEP_HISTORY, admin=True, after=[DROP_HISTORY]),
    ours(DROP_HISTORY, admin=True, before=[KEEP_HISTORY]),
)
_SESSIONS_AND_QUERIES: Final = (
    row("GET /v1/session/info/$session", expect="$session"),
    row("GET /v1/session/node/$agent"),
    row("GET /v1/session/list"),
    write("GET /v1/session/info/$id", note="first read", expect="$id", before=[CREATE_SESSION], after=[DESTROY_SESSION]),
    write(CREATE_SESSION, expect="ID", after=[DESTROY_SESSION]),
    write(DESTROY_SESSION, expect="true", before=[CREATE_SESSION]),
    write("PUT /v1/session/renew/$session", expect="$session", is_read=True),
    row("GET /v1/query", admin=True),
    row("GET /v1/query/$query", expect="$query"),
    row("GET /v1/query/$query_name/execute", expect="passing"),
    row("GET /v1/query/$query_name/explain", expect="$query_name"),
    write(CREATE_QUERY, expect="ID", after=[DELETE_QUERY]),
    write('PUT /v1/query/$id {"Name":"$new","Service":{"Service":"$wide"}}', before=[CREATE_QUERY], after=[DELETE_QUERY]),
    write(DELETE_QUERY, before=[CREATE_QUERY]),
)
_AGENT: Final = (
    row("GET /v1/status/leader", expect=":8300"),
    polled("GET /v1/status/peers", expect=":8300"),
    row("GET /v1/agent/self"),
    row("GET /v1/agent/host", admin=True),
    row("GET /v1/agent/members"),
    row("GET /v1/agent/monitor", is_endless=True),
    row("GET /v1/agent/metrics"),
    row("GET /v1/agent/metrics?format=prometheus"),
    ours("GET /v1/agent/processes"),
    ours("GET /v1/agent/version"),
    ours("GET /v1/agent/refused", expect="[]"),
    polled("GET /v1/agent/services"),
    polled("GET /v1/agent/service/$local", expect="$local"),
    polled("GET /v1/agent/health/service/id/$local", expect="passing"),
    polled("GET /v1/agent/health/service/name/$local", expect="passing"),
    polled("GET /v1/agent/health/service/name/$local?format=text", expect="passing"),
    polled("GET /v1/agent/checks"),
    polled("GET /v1/event/list"),
    ours(f"GET /dns-query?dns={base64.urlsafe_b64encode(_QUESTION).decode().rstrip('=')}"),
    ours(f"POST /dns-query {_QUESTION.decode('latin-1')}", headers="Content-Type: application/dns-message\r\n", is_read=True),
    write(ADD_SERVICE, after=[REMOVE_SERVICE]),
    write(REMOVE_SERVICE, before=[ADD_SERVICE]),
    write("PUT /v1/agent/service/maintenance/$new?enable=true", before=[ADD_SERVICE], after=[REMOVE_SERVICE]),
    write("PUT /v1/agent/maintenance?enable=true", admin=True, is_single=True, after=["PUT /v1/agent/maintenance?enable=false"]),
    write(ADD_CHECK, after=[REMOVE_CHECK]),
    write(REMOVE_CHECK, before=[ADD_CHECK]),
    write("PUT /v1/agent/check/pass/$check", expect="", is_read=True),
    write('PUT /v1/agent/check/update/$check {"Status":"passing"}', expect="", is_read=True),
    write("PUT /v1/agent/check/warn/$new", before=[ADD_CHECK], after=[REMOVE_CHECK]),
    write("PUT /v1/agent/check/fail/$new", before=[ADD_CHECK], after=[REMOVE_CHECK]),
    write("PUT /v1/event/fire/$new payload", expect="$new"),
    row("PUT /v1/agent/join/$server_host", admin=True),
    row("PUT /v1/agent/reload", admin=True, is_single=True),
    acl('PUT /v1/agent/token/replication {"Token":"$uuid"}'),
)
_OPERATOR: Final = (
    polled("GET /v1/operator/raft/configuration", admin=True),
    row("GET /v1/operator/autopilot/configuration", admin=True),
    write('PUT /v1/operator/autopilot/configuration {"MaxTrailingLogs":250,"LastContactThreshold":"200ms"}', admin=True),
    row("GET /v1/operator/autopilot/health", admin=True),
    ours("GET /v1/operator/autopilot/state", admin=True),
    row("GET /v1/operator/keyring", admin=True, is_single=True),  # Consul fails if two of these overlap
    row('POST /v1/operator/keyring {"Key":"$gossip_key"}', admin=True),
    row('PUT /v1/operator/keyring {"Key":"$gossip_key"}', admin=True),
    row(f'DELETE /v1/operator/keyring {{"Key":"{"A" * 43}="}}', admin=True),
    row("GET /v1/snapshot", admin=True, is_single=True),
    ours("GET /v1/console/watch?list=services", admin=True, is_endless=True, expect="}\n"),
    ours("GET /"),
    ours("GET /v1/openapi.json"),
    ours("GET /v1/openapi.html"),
)
_CONSOLE: Final = tuple(
    ours(f"GET /v1/console/{target}", admin=True, is_single=target.startswith("find"))
    for target in (
        "now", "services", "nodes", "instances?service=$service", "dns?name=$service.service.consul", "changes", "history?service=$service",
        "impact?node=$node", "locks", "find?q=$service", "cluster", "status", "traffic", "coordinates", "rights",
    )
)  # fmt: skip
_ACL: Final = (
    acl("GET /v1/acl/token/self", admin=False),
    acl("GET /v1/acl/token/$token", expect="$token"),
    acl("GET /v1/acl/tokens"),
    acl("GET /v1/acl/token-uses/$token", only_rostra=True),
    acl("GET /v1/acl/policy/$policy", expect="$policy"),
    acl("GET /v1/acl/policy/name/$policy_name", expect="$policy_name"),
    acl("GET /v1/acl/policies"),
    acl("GET /v1/acl/role/$role", expect="$role"),
    acl("GET /v1/acl/role/name/$role_name", expect="$role_name"),
    acl("GET /v1/acl/roles"),
    acl("GET /v1/acl/auth-method/$method", expect="$method"),
    acl("GET /v1/acl/auth-methods"),
    acl("GET /v1/acl/binding-rule/$rule", expect="$rule"),
    acl("GET /v1/acl/binding-rules"),
    acl("GET /v1/acl/replication"),
    acl('POST /v1/internal/acl/authorize [{"Resource":"key","Segment":"$key","Access":"read"}]', admin=False, is_read=True, expect="true"),
    acl('PUT /v1/acl/explain {"Method":"GET","Path":"/v1/kv/$key"}', admin=False, is_read=True, only_rostra=True),
    acl("GET /v1/acl/oidc/methods", only_rostra=True, expect="["),
    acl("GET /v1/acl/templated-policies", only_rostra=True),
    acl("GET /v1/acl/templated-policy/name/builtin/service", only_rostra=True),
    acl('POST /v1/acl/templated-policy/preview/builtin/service {"Name":"$service"}', is_read=True, only_rostra=True),
    *_acl_writes(),
    acl("PUT /v1/acl/token/$token/clone {}", after=["DELETE /v1/acl/token/$id"], group=Group.CROSSING),
    acl(LOGIN, expect="SecretID", after=["DELETE /v1/acl/token/$id"], group=Group.CROSSING),
    acl("POST /v1/acl/logout", token="$secret", before=[LOGIN], group=Group.CROSSING),
)
_SECURE: Final = (
    secure("GET /v1/connect/ca/roots"),
    secure("GET /v1/agent/connect/ca/roots"),
    secure("GET /v1/operator/secrets"),
    secure("GET /v1/operator/secrets/holders"),
    secure("PUT /v1/operator/secrets/export", is_read=True),
    secure('PUT /v1/operator/secrets/backup-key {"Key":"$backup_key"}'),
    secure("GET /v1/acl/invitations"),
    secure(INVITE, after=[REVOKE_INVITATION]),
    secure(REVOKE_INVITATION, before=[INVITE]),
    secure("GET /v1/acl/nodes"),
    secure('PUT /v1/acl/node/$agent {"Policies":[{"Name":"$policy_name"}]}'),
    secure("GET /v1/links", expect="$new", before=[INVITE_LINK], after=[REVOKE_LINK]),
    secure(INVITE_LINK, after=[REVOKE_LINK]),
    secure(REVOKE_LINK, before=[INVITE_LINK]),
)
CASES: Final = (*_CATALOG, *_KEYS, *_SESSIONS_AND_QUERIES, *_AGENT, *_OPERATOR, *_CONSOLE, *_ACL, *_SECURE)
BY_NAME: Final = {case.name: case for case in CASES}

ENDS_AGENT: Final = "stops the agent"
NEEDS_MEMBER: Final = "needs another member to remove for each request"
NEEDS_SERVER: Final = "needs a second server"
NEEDS_CLUSTER: Final = "needs a second cluster"
NEEDS_PROVIDER: Final = "needs an OIDC provider and a user's browser"
ONLY_ONCE: Final = "succeeds only once in the life of a cluster"
RESTORES: Final = "replaces all data, so only the last row can do it: `rostra snapshot restore`"
ROTATES: Final = "starts a rotation that must finish before the next one; the `rostra rotate` rows time whole rotations"
REPLACES_TOKEN: Final = "replaces the management token that the other rows use"
REASONS: Final = {
    "PUT /v1/agent/leave": ENDS_AGENT,
    "PUT /v1/agent/force-leave/{node}": NEEDS_MEMBER,
    "DELETE /v1/acl/node/{node}": NEEDS_MEMBER,
    "DELETE /v1/operator/raft/peer": NEEDS_SERVER,
    "POST /v1/operator/raft/transfer-leader": NEEDS_SERVER,
    "PUT /v1/links/outbound": NEEDS_CLUSTER,
    "DELETE /v1/links/outbound/{link}": NEEDS_CLUSTER,
    "POST /v1/acl/oidc/auth-url": NEEDS_PROVIDER,
    "POST /v1/acl/oidc/callback": NEEDS_PROVIDER,
    "PUT /v1/acl/bootstrap": ONLY_ONCE,
    "PUT /v1/snapshot": RESTORES,
    "PUT /v1/operator/secrets/gossip-key": ROTATES,
    "PUT /v1/operator/secrets/authority": ROTATES,
    "PUT /v1/operator/secrets/token": REPLACES_TOKEN,
}
