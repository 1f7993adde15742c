"""The same requests to ``/v1/acl`` of a real Consul 1.8.7 and of a rostra gateway: status, and text or JSON.

IDs, indexes, times and hashes differ by nature and are masked. Texts that come from the parsers of Consul's libraries are not compared.
"""

import asyncio
import json
import re
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from tests.unit.gateway.guarded import guarded_gateway

from .acl_server import bootstrap
from .acl_server import guarded_consul as guarded_consul
from .conftest import Server

pytestmark = [pytest.mark.interop("consul"), pytest.mark.timeout(120)]

UUID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
MASKED = ("CreateIndex", "ModifyIndex", "Hash", "CreateTime", "ExpirationTime")
NONE = "11111111-2222-3333-4444-555555555555"
MANAGEMENT = "00000000-0000-0000-0000-000000000001"
ANONYMOUS = "00000000-0000-0000-0000-000000000002"
READ_ONLY = ANONYMOUS
_KEY = ec.generate_private_key(ec.SECP256R1()).public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
KEYS = f'"Config":{{"JWTValidationPubKeys":[{json.dumps(_KEY.decode())}],"ClaimMappings":{{"a":"user"}}}}'

POLICIES = f"""
p1: PUT policy {{"Name":"p1","Rules":"key \\"a\\" {{ policy = \\"read\\" }}"}}
p2: PUT policy {{"Name":"p2","Datacenters":["x"]}}
PUT policy {{"Name":"P1"}}
PUT policy/$p2 {{"Name":"P1"}}
PUT policy/$p2 {{"ID":"$p1","Name":"P1"}}
PUT policy {{"Name":"a b"}}
PUT policy {{"Name":"{"a" * 129}"}}
PUT policy {{"Name":"p5","ID":"$p1"}}
PUT policy/{NONE} {{"Name":"p9"}}
PUT policy/abc {{"Name":"p9"}}
GET policy/abc
DELETE policy/abc
GET policy/{NONE}
DELETE policy/{NONE}
PUT policy/{MANAGEMENT} {{"Name":"other"}}
DELETE policy/{MANAGEMENT}
DELETE policy/
GET policy/
GET policy/$p1
GET policy/name/P1
GET policy/name/none
GET policy/name/
GET policies
GET policy
POST policy
PUT policy
PUT policy null
PUT policy {{"Foo":1}}
"""
ROLES = f"""
r1: PUT role {{"Name":"r1","Policies":[{{"Name":"p1"}},{{"ID":"$p1"}}],"ServiceIdentities":[{{"ServiceName":"web","Datacenters":["dc2"]}},{{"ServiceName":"api"}},{{"ServiceName":"web","Datacenters":["dc1"]}}]}}
PUT role {{"Name":"mixed","ServiceIdentities":[{{"ServiceName":"web","Datacenters":["dc2"]}},{{"ServiceName":"web"}}]}}
PUT role {{"Name":"R1"}}
PUT role {{}}
PUT role {{"Name":"a b"}}
PUT role {{"Name":"x","Policies":[{{"Name":"none"}}]}}
PUT role {{"Name":"x","Policies":[{{}}]}}
PUT role {{"Name":"x","ServiceIdentities":[{{}}]}}
PUT role {{"Name":"x","ServiceIdentities":[{{"ServiceName":"We b"}}]}}
PUT role {{"Name":"x","NodeIdentities":[{{}}]}}
PUT role {{"Name":"x","NodeIdentities":[{{"NodeName":"n"}}]}}
PUT role {{"Name":"x","NodeIdentities":[{{"NodeName":"a b","Datacenter":"dc1"}}]}}
GET role/abc
GET role/{NONE}
PUT role/{NONE} {{"Name":"zz"}}
PUT role/abc {{"Name":"zz"}}
DELETE role/{NONE}
GET role/name/none
GET role/name/R1
GET roles
GET roles?policy=$p1
GET roles?policy=p1
PUT role {{"Name":"r9","ID":"$p1"}}
r2: PUT role {{"Name":"r2"}}
PUT role/$r2 {{"Name":"R1"}}
PUT role/$r2 {{"ID":"$p1"}}
"""  # noqa: E501
TOKENS = f"""
t1: PUT token {{"Description":"one","Policies":[{{"Name":"p1"}}],"Roles":[{{"Name":"r1"}}],"ServiceIdentities":[{{"ServiceName":"web"}}],"NodeIdentities":[{{"NodeName":"n1","Datacenter":"dc1"}}],"ExpirationTTL":"1h30m"}}
PUT token {{"AccessorID":"$t1"}}
PUT token {{"AccessorID":"abc"}}
PUT token {{"AccessorID":"{ANONYMOUS[:-1]}9"}}
PUT token {{"SecretID":"$t1"}}
PUT token {{"SecretID":"abc"}}
PUT token {{"Policies":[{{"Name":"zz"}}]}}
PUT token {{"Policies":[{{"ID":"{NONE}"}}]}}
PUT token {{"Policies":[{{"ID":"zz"}}]}}
PUT token {{"Roles":[{{"Name":"zz"}}]}}
PUT token {{"Roles":[{{"ID":"{NONE}"}}]}}
PUT token {{"ExpirationTTL":"30s"}}
PUT token {{"ExpirationTTL":"25h"}}
PUT token {{"ExpirationTTL":"-5m"}}
PUT token {{"ExpirationTTL":"0s"}}
PUT token {{"ExpirationTTL":"x"}}
PUT token {{"ExpirationTTL":90000000000}}
PUT token {{"ExpirationTTL":"1h","ExpirationTime":"2030-01-01T00:00:00Z"}}
PUT token {{"ExpirationTime":"2020-01-01T00:00:00Z"}}
PUT token {{"AuthMethod":"x"}}
PUT token {{"Rules":"x"}}
PUT token {{"ServiceIdentities":[{{"ServiceName":"web","Datacenters":["dc1"]}}],"Local":true}}
PUT token {{"Foo":1}}
PUT token {{"Local":true,"CreateTime":"2020-01-01T00:00:00Z","Hash":"abc","CreateIndex":4}}
GET token/$t1
PUT token/$t1 {{"SecretID":"{NONE}"}}
PUT token/$t1 {{"Local":true}}
PUT token/$t1 {{"ExpirationTime":"2030-01-01T00:00:00Z"}}
PUT token/$t1 {{"ExpirationTTL":"2h"}}
PUT token/$t1 {{"AuthMethod":"x"}}
PUT token/$t1 {{"AccessorID":"{NONE}"}}
PUT token/$t1/clone {{"Description":"c"}}
PUT token/$t1/clone {{}}
PUT token/$t1/clone
PUT token/{NONE}/clone {{}}
PUT token/$t1 {{"Description":"two"}}
PUT token/$t1/foo {{}}
GET token/$t1/clone
GET token/abc
GET token/{NONE}
PUT token/{NONE} {{}}
PUT token/abc {{}}
DELETE token/abc
DELETE token/{NONE}
DELETE token/$first
DELETE token/{ANONYMOUS}
PUT token/{ANONYMOUS} {{"Policies":[{{"Name":"p1"}}]}}
PUT token/{ANONYMOUS} {{"Local":true}}
GET token/
DELETE token/
PUT token/ {{}}
GET token
GET token/self
GET tokens
GET tokens?policy=$p1
GET tokens?policy=x&role=y
GET tokens?role=$r1
GET tokens?authmethod=x
"""  # noqa: E501
METHODS = f"""
PUT auth-method {{}}
PUT auth-method {{"Name":"a b","Type":"jwt"}}
PUT auth-method {{"Name":"j"}}
PUT auth-method {{"Name":"j","Type":"x"}}
PUT auth-method {{"Name":"j","Type":"jwt"}}
PUT auth-method {{"Name":"j","Type":"jwt","Config":{{"Foo":1,"Bar":2}}}}
PUT auth-method {{"Name":"j","Type":"jwt",{KEYS},"MaxTokenTTL":"30s"}}
PUT auth-method {{"Name":"j","Type":"jwt",{KEYS},"MaxTokenTTL":"25h"}}
PUT auth-method {{"Name":"j","Type":"jwt",{KEYS},"TokenLocality":"x"}}
PUT auth-method {{"Name":"j","Type":"jwt",{KEYS},"MaxTokenTTL":"5m","TokenLocality":"global","DisplayName":"D"}}
PUT auth-method {{"Name":"k","Type":"kubernetes"}}
PUT auth-method {{"Name":"k","Type":"kubernetes","Config":{{"Host":"https://a"}}}}
PUT auth-method {{"Name":"k","Type":"kubernetes","Config":{{"Host":"https://a","CACert":"x","ServiceAccountJWT":"x"}}}}
PUT auth-method {{"Name":"e","Type":"jwt","Config":{{"JWTValidationPubKeys":["x"]}}}}
PUT auth-method {{"Name":"e","Type":"jwt",{KEYS[:-1]},"JWTSupportedAlgs":["HS256"]}}}}
PUT auth-method {{"Name":"e","Type":"jwt",{KEYS[:-1]},"JWKSURL":"https://a"}}}}
PUT auth-method {{"Name":"e","Type":"jwt",{KEYS[:-1]},"JWKSCACert":"x"}}}}
PUT auth-method {{"Name":"e","Type":"jwt",{KEYS[:-1]},"ListClaimMappings":{{"a":"x","b":"x"}}}}}}
PUT auth-method {{"Name":"e","Type":"jwt",{KEYS[:-1]},"ListClaimMappings":5}}}}
POST login
POST login {{}}
POST login {{"Foo":1}}
POST login {{"AuthMethod":"x","BearerToken":"y"}}
GET login
POST login?dc=zz {{"AuthMethod":"x","BearerToken":"y"}}
POST logout
PUT logout
GET auth-method/j
PUT auth-method {{"Name":"l","Type":"jwt",{KEYS.replace("JWTValidationPubKeys", "jwtValidationPubkeys")}}}
DELETE auth-method/l
GET auth-method/x
GET auth-method/
GET auth-methods
PUT auth-method/j {{"Name":"z"}}
PUT auth-method/new {{"Type":"jwt",{KEYS}}}
DELETE auth-method/x
PUT binding-rule {{}}
PUT binding-rule {{"AuthMethod":"x","BindType":"service","BindName":"web"}}
PUT binding-rule {{"AuthMethod":"j"}}
PUT binding-rule {{"AuthMethod":"j","BindType":"service"}}
PUT binding-rule {{"AuthMethod":"j","BindType":"x","BindName":"web"}}
PUT binding-rule {{"AuthMethod":"j","BindType":"service","BindName":"a b"}}
PUT binding-rule {{"AuthMethod":"j","BindType":"service","BindName":"${{value.x}}"}}
PUT binding-rule {{"AuthMethod":"j","BindType":"service","BindName":"web-${{value.user}}"}}
PUT binding-rule {{"AuthMethod":"j","BindType":"service","BindName":"web","ID":"{NONE}"}}
b1: PUT binding-rule {{"AuthMethod":"j","BindType":"role","BindName":"web","Selector":"value.user == \\"a\\""}}
GET binding-rule/$b1
PUT binding-rule/$b1 {{"BindType":"node","BindName":"n"}}
PUT binding-rule/$b1 {{"AuthMethod":"new","BindType":"node","BindName":"n"}}
PUT binding-rule/{NONE} {{"AuthMethod":"j","BindType":"node","BindName":"n"}}
GET binding-rule/{NONE}
GET binding-rule/x
DELETE binding-rule/x
DELETE binding-rule/{NONE}
GET binding-rules
GET binding-rules?authmethod=x
DELETE auth-method/j
GET binding-rules
GET replication
DELETE policy/$p1
GET roles
GET token/$t1
"""


def send_requests(server: Server) -> dict[str, tuple[int, Any]]:
    """Sends all requests, and returns the response to each."""
    first = bootstrap(server)
    names = {"first": first["AccessorID"]}
    responses: dict[str, tuple[int, Any]] = {}
    for number, line in enumerate(f"PUT bootstrap\n{POLICIES}{ROLES}{TOKENS}{METHODS}".split("\n")):
        name, _, request = line.partition(": ") if re.match(r"\w+: ", line) else ("", "", line)
        if not request:
            continue
        for known, record_id in names.items():
            request = request.replace(f"${known}", record_id)
        method, path, *body = request.split(" ", 2)
        response = server.ask(method, f"/v1/acl/{path}", "".join(body) or None, {"X-Consul-Token": first["SecretID"]})
        content = response.body.decode()
        if name:
            record = json.loads(content)
            names[name] = record.get("ID") or record["AccessorID"]
        is_json = response.headers.get("content-type") == "application/json"
        responses[f"{number} {line}"] = (response.status, masked(json.loads(content)) if is_json else masked_text(content))
    return responses


def masked(value: Any) -> Any:
    """Without what differs by nature. Lists are in order of creation."""
    if isinstance(value, list):
        return [masked(each) for each in sorted(value, key=lambda each: each.get("CreateIndex", 0) if isinstance(each, dict) else 0)]
    if isinstance(value, dict):
        shown = {name: "" if name in MASKED else masked(each) for name, each in value.items()}
        return shown | {"Description": ""} if value.get("ID") == MANAGEMENT else shown
    return masked_text(value) if isinstance(value, str) else value


def masked_text(text: str) -> str:
    return UUID.sub(lambda found: found[0] if found[0] in (NONE, MANAGEMENT, ANONYMOUS) else "ID", re.sub(r"index: \d+", "index: N", text))


def as_before(line: str, response: tuple[int, Any]) -> tuple[int, Any]:
    """Without what later versions of Consul have changed, and the type of auth method that only Consul Enterprise has."""
    status, items = response
    if response == (404, "Requested policy does not exist: ACL not found"):
        return 403, "ACL not found"
    if isinstance(items, str):
        return status, items.replace("[jwt kubernetes oidc]", "[jwt kubernetes]")
    if not isinstance(items, list):
        return response
    newer = ("SecretID",) if "GET tokens" in line else ("MaxTokenTTL", "TokenLocality")
    return status, [{name: each[name] for name in each if name not in newer} for each in items if each.get("ID") != READ_ONLY]


async def test_every_answer_is_that_of_consul(guarded_consul: Server, tmp_path: Path) -> None:
    async with guarded_gateway(tmp_path) as world:
        host, _, port = world.role.addresses[0].rpartition(":")
        ours = await asyncio.to_thread(send_requests, Server(host, int(port)))
    ours = {line: as_before(line, response) for line, response in ours.items()}
    theirs = await asyncio.to_thread(send_requests, guarded_consul)
    different = [f"{line}\n  rostra {response}\n  consul {theirs[line]}" for line, response in ours.items() if response != theirs[line]]
    assert not different, "\n".join(different)
