"""A server with one record of each kind, so that every read has something to return."""

import re
from contextlib import contextmanager

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from tests.support.ports import free_port
from tests.support.waiting import eventually

from ..harness.defaults import SOON_S
from ..harness.deployment import HOST, durable_agent

NODE = "n1"
NODE_ID = "6f1c2a52-93d4-4c1b-8a37-c19e6d2b7f05"
"""Some responses have it as a key, so both versions need the same."""
PATH_VALUES = {"node": NODE, "service": "web", "state": "any", "key": "shop/colour", "name": "web"}
READS = {
    "/v1/kv/{key}": ["/v1/kv/{key}", "/v1/kv/?keys"],
    "/v1/acl/token/{accessor}": ["/v1/acl/token/{accessor}", "/v1/acl/token/{accessor}?expanded", "/v1/acl/token/self"],
    "/v1/acl/templated-policy/name/{name}": ["/v1/acl/templated-policy/name/builtin/service"],
    "/v1/console/dns": ["/v1/console/dns?name=web.service.consul"],
    "/v1/console/find": ["/v1/console/find?q=web"],
    "/v1/console/history": ["/v1/console/history?service=web"],
    "/v1/console/impact": ["/v1/console/impact?node={node}"],
    "/v1/console/instances": ["/v1/console/instances?service=web"],
}
"""The requests for the routes that need more than their path."""

SERVICE = {
    "Name": "web",
    "Tags": ["v1"],
    "Address": HOST,
    "Port": 80,
    "Meta": {"zone": "a"},
    "TaggedAddresses": {"wan": {"Address": HOST, "Port": 81}},
    "Check": {"TTL": "1h", "Status": "passing", "Notes": "a note"},
}
GRANTS = {
    "Policies": [{"Name": "web"}],
    "ServiceIdentities": [{"ServiceName": "web", "Datacenters": ["dc1"]}],
    "NodeIdentities": [{"NodeName": NODE, "Datacenter": "dc1"}],
    "TemplatedPolicies": [{"TemplateName": "builtin/service", "TemplateVariables": {"Name": "web"}}],
}
QUERY = {"Name": "web", "Service": {"Service": "web", "Tags": ["v1"], "Failover": {"NearestN": 1}}, "DNS": {"TTL": "5s"}}


@contextmanager
def secure_server(directory, program=None):
    """Runs a server with ``-init``, which serves the routes of admission too. Its ``api`` has the management token."""
    server = durable_agent(directory, "-init", f"-admission-port={free_port(HOST)}", f"-node-id={NODE_ID}", node=NODE)
    server.commands["agent"].remove("-bootstrap")
    server.program = program or server.program
    try:
        server.start_one("agent")
        server.api.act_for(eventually(lambda: re.findall("TOKEN=(.*)", (server.data / "admin.env").read_text())[0], SOON_S))
        eventually(lambda: server.api.get("/v1/acl/nodes").json()[0]["RenewalTime"], SOON_S)
        eventually(lambda: server.api.get("/v1/operator/secrets").is_success, SOON_S)
        eventually(lambda: server.api.get("/v1/catalog/nodes?node-meta=consul-network-segment:").json(), SOON_S)
        yield server
    finally:
        server.stop()


def public_key():
    key = ec.generate_private_key(ec.SECP256R1()).public_key()
    return key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()


def write_records(api):
    """Returns the responses by request, and the new IDs by their name in a route's path."""
    responses = {}

    def write(request, body=None):
        response = api.ask(*request.split(), body)
        assert response.is_success, f"{request}: {response.text}"
        responses[request.partition("?")[0]] = response
        return response

    write("PUT /v1/agent/service/register", SERVICE)
    write("PUT /v1/coordinate/update", {"Node": NODE, "Coord": {"Vec": [0.0] * 8, "Error": 1.5, "Adjustment": 0.0, "Height": 0.001}})
    write("PUT /v1/event/fire/deploy", "payload")
    write("PUT /v1/operator/kv-history/shop/")
    session = write("PUT /v1/session/create", {"Name": "web", "TTL": "1h"}).json()["ID"]
    responses["PUT /v1/session/renew"] = api.put(f"/v1/session/renew/{session}")
    write(f"PUT /v1/kv/shop/colour?acquire={session}", "green")
    write("PUT /v1/txn", [{"KV": {"Verb": "get", "Key": "shop/colour"}}, {"Node": {"Verb": "get", "Node": {"Node": NODE}}}])
    query = write("POST /v1/query", QUERY).json()["ID"]
    policy = write("PUT /v1/acl/policy", {"Name": "web", "Rules": 'service "web" { policy = "read" }'}).json()["ID"]
    role = write("PUT /v1/acl/role", {"Name": "web", **GRANTS}).json()["ID"]
    token = write("PUT /v1/acl/token", {"Roles": [{"Name": "web"}], "ExpirationTTL": "1h", **GRANTS}).json()["AccessorID"]
    write("PUT /v1/acl/auth-method", {"Name": "web", "Type": "jwt", "Config": {"JWTValidationPubKeys": [public_key()]}})
    rule = write("PUT /v1/acl/binding-rule", {"AuthMethod": "web", "BindType": "role", "BindName": "web"}).json()["ID"]
    write("PUT /v1/acl/invitation", {"Policies": [{"Name": "web"}]})
    write("PUT /v1/acl/explain", {"Method": "GET", "Path": "/v1/kv/shop/colour"})
    write("POST /v1/acl/templated-policy/preview/builtin/service", {"Name": "web"})
    write("POST /v1/internal/acl/authorize", [{"Resource": "key", "Segment": "shop", "Access": "read"}])
    return responses, {"session": session, "query": query, "policy": policy, "role": role, "accessor": token, "rule": rule}
