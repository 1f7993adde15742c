"""Requests that need ACL permissions."""

RECORDS = """
PUT /v1/agent/service/register {"Name":"quince","Port":80,"Check":{"CheckID":"thistle","TTL":"1h","Status":"passing"}}
PUT /v1/agent/check/register {"Name":"clover","TTL":"1h","Status":"passing"}
PUT /v1/catalog/register {"Node":"sycamore","Address":"10.0.0.1","Service":{"Service":"medlar","Port":1},"Checks":[{"CheckID":"yarrow","Name":"y","Status":"passing"},{"CheckID":"sorrel","Name":"s","ServiceID":"medlar","Status":"passing"}]}
PUT /v1/kv/tulip/open shown
PUT /v1/kv/tulip/hidden/one shown
PUT /v1/event/fire/dahlia
POST /v1/query {"Name":"laurel","Service":{"Service":"quince"}}
POST /v1/query {"Name":"acanthus","Service":{"Service":"medlar"},"Token":"$root"}
PUT /v1/coordinate/update {"Node":"willow","Coord":{"Vec":[0,0,0,0,0,0,0,0],"Error":1,"Adjustment":0,"Height":0.001}}
"""  # noqa: E501
NAMES = (
    "willow",
    "sycamore",
    "quince",
    "medlar",
    "thistle",
    "clover",
    "yarrow",
    "sorrel",
    "tulip/open",
    "tulip/hidden",
    "dahlia",
    "laurel",
    "acanthus",
)
REQUESTS = """
GET /v1/catalog/datacenters
GET /v1/catalog/nodes
GET /v1/catalog/services
GET /v1/catalog/service/quince
GET /v1/catalog/service/medlar
GET /v1/catalog/node/willow
GET /v1/catalog/node/sycamore
GET /v1/catalog/node-services/willow
GET /v1/health/node/willow
GET /v1/health/state/any
GET /v1/health/checks/quince
GET /v1/health/service/quince
GET /v1/health/service/medlar?passing
PUT /v1/catalog/register {"Node":"new","Address":"10.1.0.$count"}
PUT /v1/catalog/register {"Node":"sycamore","Address":"10.0.0.1"}
PUT /v1/catalog/register {"Node":"sycamore","Address":"10.0.0.1","Service":{"Service":"other","Port":$count}}
PUT /v1/catalog/register {"Node":"sycamore","Address":"10.0.0.1","Check":{"CheckID":"c","Name":"c","Output":"$count"}}
PUT /v1/catalog/register {"Node":"sycamore","Address":"10.0.0.1","Check":{"CheckID":"d","Name":"d","ServiceID":"medlar","Output":"$count"}}
PUT /v1/catalog/deregister {"Node":"absent"}
PUT /v1/catalog/register {"Node":"gone","Address":"10.0.0.9"} | PUT /v1/catalog/deregister {"Node":"gone"}
PUT /v1/catalog/register {"Node":"sycamore","Address":"10.0.0.1","Service":{"Service":"gone"}} | PUT /v1/catalog/deregister {"Node":"sycamore","ServiceID":"gone"}
PUT /v1/catalog/register {"Node":"sycamore","Address":"10.0.0.1","Check":{"CheckID":"gone","Name":"g"}} | PUT /v1/catalog/deregister {"Node":"sycamore","CheckID":"gone"}
PUT /v1/catalog/register {"Node":"sycamore","Address":"10.0.0.1","Check":{"CheckID":"left","Name":"g","ServiceID":"medlar"}} | PUT /v1/catalog/deregister {"Node":"sycamore","CheckID":"left"}
GET /v1/agent/self
GET /v1/agent/metrics
GET /v1/agent/monitor
GET /v1/agent/host
GET /v1/agent/members
GET /v1/agent/members?wan=1
GET /v1/agent/services
GET /v1/agent/checks
GET /v1/agent/service/quince
GET /v1/agent/service/absent
GET /v1/agent/health/service/id/quince
GET /v1/agent/health/service/id/absent
GET /v1/agent/health/service/name/quince
GET /v1/agent/health/service/name/absent
PUT /v1/agent/service/register {"Name":"own","Port":$count}
PUT /v1/agent/service/register {"Name":"gone"} | PUT /v1/agent/service/deregister/gone
PUT /v1/agent/service/deregister/absent
PUT /v1/agent/service/register {"Name":"own"} | PUT /v1/agent/service/maintenance/own?enable=false
PUT /v1/agent/check/register {"Name":"own","TTL":"1h"}
PUT /v1/agent/check/register {"Name":"owned","TTL":"1h","ServiceID":"quince"}
PUT /v1/agent/check/register {"Name":"gone","TTL":"1h"} | PUT /v1/agent/check/deregister/gone
PUT /v1/agent/check/register {"Name":"left","TTL":"1h","ServiceID":"quince"} | PUT /v1/agent/check/deregister/left
PUT /v1/agent/check/pass/clover
PUT /v1/agent/check/pass/thistle
PUT /v1/agent/check/update/clover {"Status":"passing"}
PUT /v1/agent/check/warn/absent
PUT /v1/agent/maintenance?enable=false
PUT /v1/agent/reload
PUT /v1/agent/join/$gossip
PUT /v1/agent/token/replication {"Token":""}
PUT /v1/agent/force-leave/absent
GET /v1/kv/tulip/open
GET /v1/kv/tulip/open?raw
GET /v1/kv/tulip/absent
GET /v1/kv/tulip/?recurse
GET /v1/kv/tulip/?keys
GET /v1/kv/?keys
PUT /v1/kv/new x
PUT /v1/kv/new?cas=1 x
PUT /v1/kv/locked?acquire=$session x
DELETE /v1/kv/new
DELETE /v1/kv/tulip/absent?recurse
PUT /v1/txn [{"KV":{"Verb":"get","Key":"tulip/open"}},{"KV":{"Verb":"get","Key":"tulip/hidden/one"}}]
PUT /v1/txn [{"KV":{"Verb":"get-tree","Key":"tulip"}}]
PUT /v1/txn [{"KV":{"Verb":"set","Key":"new","Value":"eA=="}},{"KV":{"Verb":"set","Key":"tulip/hidden/new","Value":"eA=="}}]
PUT /v1/txn [{"KV":{"Verb":"check-not-exists","Key":"absent"}}]
PUT /v1/txn [{"KV":{"Verb":"delete-tree","Key":"tulip/none"}}]
PUT /v1/txn [{"Node":{"Verb":"get","Node":{"Node":"sycamore"}}}]
PUT /v1/txn [{"Node":{"Verb":"set","Node":{"Node":"new","Address":"10.1.1.$count"}}}]
PUT /v1/txn [{"Service":{"Verb":"get","Node":"sycamore","Service":{"ID":"medlar","Service":"medlar"}}}]
PUT /v1/txn [{"Service":{"Verb":"set","Node":"sycamore","Service":{"ID":"txn","Service":"txn","Port":$count}}}]
PUT /v1/txn [{"Check":{"Verb":"get","Check":{"Node":"sycamore","CheckID":"yarrow"}}}]
PUT /v1/txn [{"Check":{"Verb":"get","Check":{"Node":"sycamore","CheckID":"sorrel","ServiceID":"medlar"}}}]
PUT /v1/txn [{"Check":{"Verb":"set","Check":{"Node":"sycamore","CheckID":"txn","Name":"t","Output":"$count"}}}]
PUT /v1/session/create {"Node":"willow"}
PUT /v1/session/renew/$session
PUT /v1/session/renew/00000000-1111-2222-3333-444444444444
PUT /v1/session/destroy/$session
PUT /v1/session/destroy/00000000-1111-2222-3333-444444444444
GET /v1/session/info/$session
GET /v1/session/node/willow
GET /v1/session/list
PUT /v1/event/fire/dahlia
GET /v1/event/list
GET /v1/query
GET /v1/query/$query
GET /v1/query/laurel/execute
GET /v1/query/acanthus/execute
GET /v1/query/absent/execute
GET /v1/query/laurel/explain
GET /v1/query/acanthus/explain
POST /v1/query {"Name":"$session","Service":{"Service":"quince"}}
PUT /v1/query/$query {"Name":"$session","Service":{"Service":"quince"}}
DELETE /v1/query/$query
DELETE /v1/query/00000000-1111-2222-3333-444444444444
GET /v1/status/leader
GET /v1/status/peers
GET /v1/operator/raft/configuration
DELETE /v1/operator/raft/peer?address=127.0.0.1:1
GET /v1/operator/autopilot/configuration
GET /v1/operator/autopilot/health
PUT /v1/operator/autopilot/configuration {"CleanupDeadServers":true}
GET /v1/operator/keyring
PUT /v1/operator/keyring {"Key":"$key"}
POST /v1/operator/keyring {"Key":"$key"}
GET /v1/snapshot
PUT /v1/snapshot x
GET /v1/coordinate/datacenters
GET /v1/coordinate/nodes
GET /v1/coordinate/node/willow
PUT /v1/coordinate/update {"Node":"sycamore","Coord":{"Vec":[0,0,0,0,0,0,0,0],"Error":1,"Adjustment":0,"Height":0.001}}
GET /v1/acl/tokens
GET /v1/acl/token/self
GET /v1/acl/policies
GET /v1/acl/roles
GET /v1/acl/auth-methods
GET /v1/acl/binding-rules
GET /v1/acl/replication
PUT /v1/acl/policy {"Name":"new $count"}
PUT /v1/acl/role/absent {}
DELETE /v1/acl/binding-rule/00000000-1111-2222-3333-444444444444
"""  # noqa: E501
"""Before ``|``: a request of the management token that the other one needs. ``$session`` and ``$query`` are new ones each time."""
LAST = "PUT /v1/agent/leave"
"""Only for tokens that may not."""
