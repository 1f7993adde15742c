"""The records that the requests aim at. They have the names of the two tests whose requests are shared, and words that occur nowhere else.
The narrow token may use only what is called ``mine``."""

import base64
import json
import re
import uuid
from typing import Any, Final

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from ....interop.access.agents import GOSSIP_KEY
from ....interop.gateway import acl_requests as shared
from ....unit.catalog import guarded as unit
from ...harness.http import Api
from ..guarded import DNS, RECOVERY, ROOT
from .calls import filled

CANARY: Final = "canary"
OTHER_KEY: Final = base64.b64encode(bytes(range(32, 64))).decode()
NARROW: Final = " ".join(f'{kind}_prefix "mine" {{ policy = "write" }}' for kind in ("key", "service", "node", "session", "event", "query"))
SECRETS: Final = (ROOT, RECOVERY, DNS, unit.MANAGEMENT, GOSSIP_KEY)
HIDDEN: Final = (
    *(word.encode() for word in (*shared.NAMES, *SECRETS, CANARY, "app/x", "app/lock", "10.0.0.1")),
    base64.b64encode(CANARY.encode()),
)
"""No response may have one of these, unless its request has it."""

_PUBLIC_KEY: Final = ec.generate_private_key(ec.SECP256R1()).public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
METHOD_CONFIG: Final = json.dumps({"JWTValidationPubKeys": [_PUBLIC_KEY.decode()], "JWTSupportedAlgs": ["ES256"]})

OF_THE_CLUSTER: Final = f"""
PUT /v1/catalog/register {{"Node":"n1","Address":"10.0.0.1","NodeMeta":{{"canary":"1"}},"Service":{{"Service":"web","Tags":["canary"]}},"Checks":[{{"Name":"canary","Status":"passing"}},{{"Name":"canary of web","ServiceID":"web","Status":"passing"}}]}}
PUT /v1/catalog/register {{"Node":"n1","Address":"10.0.0.1","SkipNodeUpdate":true,"Service":{{"Service":"canary"}},"Check":{{"Name":"canary in trouble","ServiceID":"canary","Status":"warning"}}}}
PUT /v1/catalog/register {{"Node":"mine","Address":"10.7.7.7","Service":{{"Service":"mine","Port":1}}}}
PUT /v1/catalog/register {{"ID":"c17215a4-1327-5dbd-a32c-1d6919c53319","Node":"agentless-10-7-7-8","Address":"10.7.7.8","NodeMeta":{{"rostra-agentless":"true"}},"Service":{{"ID":"app","Service":"canary"}},"Check":{{"CheckID":"beat","Name":"canary","ServiceID":"app","Status":"passing","Definition":{{"TTL":"1h"}}}}}}
PUT /v1/coordinate/update {{"Node":"sycamore","Coord":{{"Vec":[0,0,0,0,0,0,0,0],"Error":1,"Adjustment":0,"Height":0.001}}}}
PUT /v1/operator/kv-history/app/
PUT /v1/operator/kv-history/spare/
PUT /v1/kv/app/x canary before
PUT /v1/kv/app/x canary
PUT /v1/kv/mine/key shown
{unit.SESSION} = PUT /v1/session/create {{"Node":"n1","Name":"canary","TTL":"1h","NodeChecks":[]}}
PUT /v1/kv/app/lock?acquire={unit.SESSION} canary
$session = PUT /v1/session/create {{"Node":"sycamore","Name":"canary","TTL":"1h","NodeChecks":[]}}
{unit.QUERY} = POST /v1/query {{"Name":"query","Service":{{"Service":"web"}}}}
$query = POST /v1/query {{"Name":"canary","Service":{{"Service":"medlar"}}}}
$spare_query = POST /v1/query {{"Name":"spare","Service":{{"Service":"medlar"}}}}
{unit.POLICY} = PUT /v1/acl/policy {{"Name":"canary-1"}}
$policy = PUT /v1/acl/policy {{"Name":"canary-2"}}
{unit.ROLE} = PUT /v1/acl/role {{"Name":"canary-1"}}
$role = PUT /v1/acl/role {{"Name":"canary-2"}}
PUT /v1/acl/token {{"AccessorID":"{unit.TOKEN}","SecretID":"{unit.MANAGEMENT}","Policies":[{{"Name":"global-management"}}]}}
$accessor = PUT /v1/acl/token {{"Description":"canary"}}
PUT /v1/acl/auth-method {{"Name":"method","Type":"jwt","Description":"canary","Config":{METHOD_CONFIG}}}
PUT /v1/acl/auth-method {{"Name":"spare","Type":"jwt","Config":{METHOD_CONFIG}}}
$rule = PUT /v1/acl/binding-rule {{"AuthMethod":"method","BindType":"service","BindName":"canary"}}
"""  # noqa: E501
"""Before ``=``: the word that stands for the ID of the new record."""
OF_A_NODE: Final = """
PUT /v1/agent/service/register {"Name":"larch","Tags":["canary"],"Check":{"CheckID":"fern","TTL":"1h","Status":"passing"}}
PUT /v1/agent/check/register {"Name":"moss","TTL":"1h","Status":"passing"}
PUT /v1/session/create {"Name":"canary"}
"""


def write(api: Api, node: str, words: dict[str, str]) -> None:
    """Writes the records of a node through its agent. If ``words`` is empty, also those of the cluster; their IDs are added to it."""
    lines = shared.RECORDS.strip().split("\n")
    to_remove = [line.partition(" | ")[0] for line in shared.REQUESTS.split("\n") if " | " in line]
    lines += [re.sub('"TTL"|"CheckID"', r'"Status":"passing",\g<0>', line) for line in to_remove]
    lines = [line for line in lines if not words or "/v1/agent/" in line or "/v1/coordinate/" in line]
    for line in [*lines, *OF_A_NODE.strip().split("\n"), *([] if words else OF_THE_CLUSTER.strip().split("\n"))]:
        word, _, request = line.rpartition(" = ")
        made = must(api, filled(request, {**words, "willow": node, "$root": ROOT}))
        if word:
            words[word] = made.get("ID") or made["AccessorID"]


def must(api: Api, line: str) -> Any:
    """The response to a request that must succeed."""
    method, target, *body = line.split(" ", 2)
    content = "".join(body)
    response = api.ask(method, target, json.loads(content) if content.startswith(("{", "[")) else content or None)
    assert response.status_code == 200, f"{line}: {response.text}"
    return response.json() if response.content else None


def new_id() -> str:
    return str(uuid.uuid4())
