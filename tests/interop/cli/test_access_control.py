"""The ``acl`` commands of both programs, each with a real Consul agent of its own: step by step, both print the same and exit alike."""

import json
import re
import shlex
import time
from base64 import urlsafe_b64encode
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature

from rostra.agent.tls.authority import make_authority
from rostra.agent.tls.material import utc_now
from rostra.cli.main import COMMANDS
from tests.support.consul import knows_token, running_consul

from .conftest import DEV, NODE, Run

pytestmark = pytest.mark.interop("consul")

ACCESS_CONTROL = 'acl { enabled = true default_policy = "deny" }'
UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
CHANGING = re.compile(r"(\b\w*(?:Index|Time|Hash): +).*")
"""Those of two agents differ."""

STEPS = """
acl policy create -name kv-read -description "reads keys" -rules @{folder}/rules.hcl
acl policy create -name two -rules 'operator = "read"' -valid-datacenter dc1 -valid-datacenter dc2 -meta
acl policy create -name two
acl policy create -name three -rules 'foo {{'
acl policy create -name three -rules @{folder}/none
acl policy create -name bare
acl policy list
acl policy list -meta
acl policy list -format json
acl policy read -name kv-read
acl policy read -name kv-read -format json
acl policy read -id 00000000-0 -meta
acl policy read -name none
acl policy read -id none
acl policy read -id 00000000-0000-0000-0000-000000000009
acl policy read
acl policy update -name two -rules 'operator = "write"' -description d -valid-datacenter dc3
acl policy update -name two -description e
acl policy update -name two -description '' -rules ''
acl policy update -name two -no-merge -description f
acl policy read -name two
acl policy update -id {id} -name zwei
acl policy delete -name zwei
acl policy delete -name zwei
acl role create -name r1 -description role -policy-name kv-read -service-identity web -service-identity db:dc1,dc2 -node-identity n1:dc1
acl role create -name r2 -service-identity web -meta
acl role create -name r3
acl role create -name r3 -policy-name none
acl role list
acl role list -meta
acl role list -format json
acl role read -name r1
acl role read -id 00000000-0000-0000-0000-000000000009
acl role read -id none
acl role read -name R1
acl role update -id {id} -description x
acl role update -id {id} -name r9 -policy-name bare -policy-name kv-read -service-identity b -service-identity db:dc4 -node-identity n2:dc2
acl role update -id {id} -no-merge
acl role update -id {id} -name r9 -no-merge
acl role delete -id {id}
acl role delete -name none
acl token create -description "my token" -accessor {a}1 -secret {a}f -policy-name kv-read -role-name r2 -service-identity web \
 -service-identity db:dc1,dc2 -expires-ttl 1h
acl token create -accessor {a}2 -secret {a}e -policy-id 00000000-0 -policy-name bare -meta -local
acl token create
acl token create -policy-name kv-read -service-identity a:b:c
acl token create -policy-name kv-read -service-identity ''
acl token create -policy-name kv-read -node-identity a
acl token create -policy-name kv-read -expires-ttl 10s
acl token create -policy-name none
acl token read -id {a}1 -meta
acl token read -id {a}1 -format json
acl token read -id anonymous
acl token read -self
acl token read -id 5acc
acl token read -id none
acl token read -id 00000000-0000-0000-0000-000000000009
acl token read
acl token list
acl token list -meta
acl token list -format json
acl token update -id {a}1 -description new -merge-policies -merge-roles -merge-service-identities -merge-node-identities
acl token update -id {a}1 -merge-policies -policy-name bare -policy-name kv-read -merge-roles -role-name r2 \
 -merge-service-identities -service-identity web:dc4 -service-identity q -merge-node-identities -node-identity n1:dc1 -node-identity n1:dc2
acl token update -id {a}1 -policy-id 00000000-0 -policy-name bare -service-identity x -role-name r2
acl token update -id 5acc5ea5-0000-4000-8000-000000000002 -policy-name kv-read -description ''
acl token update -id anonymous -policy-name kv-read
acl token clone -id {a}1
acl token clone -id anonymous -description x -format json
acl token delete -id anonymous
acl token delete -id {a}2
acl token delete -id {a}2
acl token delete
acl token list -token none
acl token list -token {a}f
acl auth-method create -name ci -type jwt -config @{folder}/ci.json -description d -display-name D -max-token-ttl 1h -token-locality global
acl auth-method create -name two -type jwt -config @{folder}/ci.json -meta
acl auth-method create -name three -type jwt
acl auth-method create -name three -type kubernetes
acl auth-method create -name three -type kubernetes -kubernetes-host x -kubernetes-ca-cert x
acl auth-method create -name three -type jwt -config @{folder}/ci.json -kubernetes-host x
acl auth-method create -name three -type jwt -config @{folder}/ci.json -max-token-ttl 1s
acl auth-method list
acl auth-method list -meta
acl auth-method list -format json
acl auth-method read -name ci
acl auth-method read -name ci -meta
acl auth-method read -name ci -format json
acl auth-method read -name none
acl auth-method update -name two -description e
acl auth-method update -name two -config '{{}}'
acl auth-method update -name two -no-merge
acl auth-method update -name two -no-merge -config @{folder}/ci.json
acl auth-method update -name none
acl auth-method delete -name two
acl auth-method create -name k8s -type kubernetes -kubernetes-host https://127.0.0.1:1 -kubernetes-ca-cert @{folder}/ca.pem \
 -kubernetes-service-account-jwt {jwt}
acl auth-method update -name k8s -kubernetes-host https://127.0.0.1:2 -description new
acl auth-method update -name k8s -no-merge -kubernetes-host https://127.0.0.1:3 -kubernetes-ca-cert @{folder}/ca.pem \
 -kubernetes-service-account-jwt {jwt}
acl auth-method read -name k8s
acl auth-method delete -name none
acl binding-rule list
acl binding-rule list -format json
acl binding-rule create -method ci -bind-type service -bind-name 'ci-${{value.name}}' -selector 'value.name==web' -description d
acl binding-rule create -method ci -bind-name r2 -meta
acl binding-rule create -method ci -bind-type x -bind-name r
acl binding-rule create -method none -bind-type role -bind-name r
acl binding-rule list
acl binding-rule list -meta -method ci
acl binding-rule list -format json
acl binding-rule list -method none
acl binding-rule read -id {id}
acl binding-rule read -id {id} -meta
acl binding-rule read -id {id} -format json
acl binding-rule read -id 00000000-0000-0000-0000-000000000009
acl binding-rule update -id {id} -description new -bind-type role
acl binding-rule update -id {id} -no-merge -bind-name r2 -bind-type role
login -method ci -bearer-token-file {folder}/job.jwt -token-sink-file {folder}/token -meta job=7
acl token read -self -token-file {folder}/token
acl token list
logout -token-file {folder}/token
logout -token-file {folder}/token
logout
login -method none -bearer-token-file {folder}/job.jwt -token-sink-file {folder}/token
login -method ci -bearer-token-file {folder}/none -token-sink-file {folder}/token
login -method ci -bearer-token-file {folder}/empty -token-sink-file {folder}/token
login -method ci -bearer-token-file {folder}/job.jwt
acl binding-rule delete -id {id}
acl set-agent-token agent
acl set-agent-token
acl set-agent-token agent a b
acl set-agent-token agent {a}f
acl set-agent-token agent ''
acl set-agent-token replication x
acl set-agent-token master x
acl set-agent-token default x
acl set-agent-token default ''
acl token update -id {a}1
acl set-agent-token -token {a}f agent x
acl bootstrap
acl token read -self -token {a}f
acl token read -id {a}1 -token {a}f
acl token read -id {a} -token {a}f
acl token update -id {a}1 -token {a}f
acl token clone -id {a}1 -token {a}f
acl token delete -id {a}1 -token {a}f
acl token list -token {a}f
acl token create -policy-name bare -token {a}f
acl policy list -token {a}f
acl policy read -id 00000000-0000-0000-0000-000000000001 -token {a}f
acl policy read -name bare -token {a}f
acl policy update -id 00000000-0000-0000-0000-000000000001 -token {a}f
acl policy delete -id 00000000-0000-0000-0000-000000000001 -token {a}f
acl policy create -name x -token {a}f
acl role list -token {a}f
acl role read -id 00000000-0000-0000-0000-000000000001 -token {a}f
acl role read -name r2 -token {a}f
acl role update -id 00000000-0000-0000-0000-000000000001 -token {a}f
acl role delete -id 00000000-0000-0000-0000-000000000001 -token {a}f
acl role create -name x -service-identity x -token {a}f
acl auth-method list -token {a}f
acl auth-method read -name ci -token {a}f
acl auth-method update -name ci -token {a}f
acl auth-method delete -name ci -token {a}f
acl auth-method create -name x -type jwt -token {a}f
acl binding-rule list -token {a}f
acl binding-rule read -id 00000000-0000-0000-0000-000000000001 -token {a}f
acl binding-rule update -id 00000000-0000-0000-0000-000000000001 -token {a}f
acl binding-rule delete -id 00000000-0000-0000-0000-000000000001 -token {a}f
acl binding-rule create -method x -bind-name x -token {a}f
catalog nodes -token {a}f
catalog services -token {a}f
members -token {a}f
members -token none
kv put app/x 1
kv put -token {a}f app/x 1
kv get -token {a}f -recurse app
acl policy list -token-file /none
acl policy list -token-file {folder}/empty
acl policy list -token-file {folder}/job.jwt -token {a}f
"""
OTHERWISE_SAID = re.compile(
    r"""(?sx) \nUsage:.* | Error\ connecting\ to.* | parameter\. | (?<=reset\ index:\ )\d+ | The\ token\ has\ lost.*
    | Warning:\ (?:the\ token\ was\ in\ use|could\ not\ check\ what\ depended).*
    | Error\ (when\ retrieving\ current[a-z ]+ | reading[a-z ]+"[^"]*" | determining[a-z ]+ID):
    | (Unexpected\ response\ code:\ 403 | Token\ not\ found\ with\ ID\ "[^"]*")\ (?=\(ACL\ not\ found\))"""
)
"""Parts of errors that may differ: the reason counts. Consul adds its help to some."""


def jwt(key: ec.EllipticCurvePrivateKey, claims: dict[str, object]) -> str:
    """Signed with ES256 (RFC 7515 and RFC 7518, section 3.4)."""

    def encoded(data: bytes) -> str:
        return urlsafe_b64encode(data).rstrip(b"=").decode()

    text = ".".join(encoded(json.dumps(part).encode()) for part in ({"alg": "ES256", "typ": "JWT"}, claims))
    r, s = decode_dss_signature(key.sign(text.encode(), ec.ECDSA(hashes.SHA256())))
    return f"{text}.{encoded(r.to_bytes(32, 'big') + s.to_bytes(32, 'big'))}"


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    """The files that the commands name."""
    key = ec.generate_private_key(ec.SECP256R1())
    public = key.public_key().public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo).decode()
    config = {"JWTSupportedAlgs": ["ES256"], "JWTValidationPubKeys": [public], "ClaimMappings": {"sub": "name"}, "BoundAudiences": ["a"]}
    (tmp_path / "ci.json").write_text(json.dumps(config))
    (tmp_path / "rules.hcl").write_text('key_prefix "" { policy = "read" }\n')
    (tmp_path / "job.jwt").write_text(jwt(key, {"sub": "web", "aud": "a", "exp": int(time.time()) + 3600}))
    (tmp_path / "ca.pem").write_bytes(make_authority(utc_now(), 1).certificate)
    (tmp_path / "empty").write_text("")
    return tmp_path


@pytest.fixture
def agents(consul_path: str) -> Iterator[list[str]]:
    """Two agents with access control, for one program each."""
    start = partial(running_consul, *DEV, f"-hcl={ACCESS_CONTROL}", node=NODE, token="anonymous", ready=knows_token)
    with start() as first, start() as second:
        yield [first.http_address, second.http_address]


class Side:
    """One program, with its agent."""

    def __init__(self, run: Run, address: str, directory: Path) -> None:
        self._run, self._address, self._directory = run, address, directory
        self._names: dict[str, str] = {}
        self._id = ""
        self._jwt = (directory / "job.jwt").read_text()
        bootstrapped = run(address, "acl", "bootstrap", "-format", "json")
        self._secret = json.loads(bootstrapped.stdout)["SecretID"]

    def step(self, line: str) -> tuple[list[str], str, int]:
        """Standard output, standard error and the exit code, with a number for each ID."""
        words = shlex.split(line.format(folder=self._directory, a="5acc5ea5-0000-4000-8000-00000000000", id=self._id, jwt=self._jwt))
        flags_at = max(count for count in range(1, 4) if " ".join(words[:count]) in COMMANDS)
        words[flags_at:flags_at] = ["-token", self._secret]  # a later one counts
        done = self._run(self._address, *words)
        if found := re.search(r"(?m)^ID: +(\S+)", done.stdout):
            self._id = found[1]
        out, err = (
            UUID.sub(lambda found: self._names.setdefault(found[0], f"#{len(self._names)}"), text) for text in (done.stdout, done.stderr)
        )
        err = re.sub(r'(deleting token ")[^"]*', r"\1", err)  # rostra shows only the beginning, because it may be a secret
        return comparable(out), OTHERWISE_SAID.sub("", err).strip(), done.returncode


def without_differences(fields: dict[str, object]) -> dict[str, object]:
    """Consul's program writes some fields of JSON that the API leaves out, always empty."""
    return {name: value for name, value in fields.items() if value and not CHANGING.match(f"{name}: ")}


def comparable(text: str) -> list[str]:
    """Lists are in the order of random IDs, and fields of JSON in any order."""
    if text[:1] not in ("[", "{"):
        return sorted(CHANGING.sub(r"\1~", text).split("\n"))
    value = json.loads(text, object_hook=without_differences)
    return sorted(json.dumps(item, sort_keys=True) for item in (value if isinstance(value, list) else [value]))


def test_every_step_prints_the_same(agents: list[str], consul: Run, rostra: Run, directory: Path) -> None:
    sides = [Side(run, address, directory) for run, address in zip((consul, rostra), agents, strict=True)]
    lines = STEPS.replace("\\\n", "").strip().splitlines()
    different = [(line, *results) for line in lines if (results := [side.step(line) for side in sides]) and results[0] != results[1]]
    for line, theirs, ours in different:
        print("$", line, "\n  THEIRS", theirs, "\n  OURS  ", ours)
    assert not different
