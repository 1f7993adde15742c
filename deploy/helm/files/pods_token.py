"""Creates the token in PODS_TOKEN or RUNNERS_TOKEN and its policy, unless they exist.

Takes HOST:PORT of the servers, the path of cluster.json, and "pods" or "runners".
"""

import json
import os
import re
import ssl
import sys
import time
from contextlib import closing
from http.client import HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any

RULES = {
    "pods": 'service_prefix "" { policy = "write" } service "consul" { policy = "read" } '
    'service "rostra-external-checks" { policy = "read" }',
    "runners": 'node_prefix "agentless" { policy = "write" } service "rostra-external-checks" { policy = "write" } '
    'node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }',
}
SECRET_VALUES = {"pods": "clients.podsTokenSecret", "runners": "externalChecks.tokenSecret"}
AGAIN_S = 2


class Forbidden(HTTPException):
    """Status 403. A new cluster also returns it until it has its first tokens."""


def create(servers: str, cluster: dict[str, Any], name: str, secret: str) -> None:
    trusted = ssl.create_default_context(cadata=cluster["Heritage"]["Authority"])

    def ask(path: str, body: object = None, token: str = cluster["Tokens"]["Management"]) -> Any:
        with closing(HTTPSConnection(servers, context=trusted, timeout=20)) as connection:
            connection.request("PUT" if body else "GET", f"/v1/acl/{path}", json.dumps(body) if body else None, {"X-Consul-Token": token})
            answer = connection.getresponse()
            if answer.status != 200:
                raise (Forbidden if answer.status == 403 else HTTPException)(f"{path}: {answer.status} {answer.read().decode()}")
            return json.load(answer)

    policies = [each["Name"] for each in ask("policies")]
    try:
        ask("token/self", token=secret)
    except Forbidden:
        if name not in policies:
            ask("policy", {"Name": name, "Rules": RULES[name]})
        ask("token", {"SecretID": secret, "Description": name, "Policies": [{"Name": name}]})


def main(servers: str, cluster_file: str, name: str = "pods") -> None:
    secret = os.environ[f"{name.upper()}_TOKEN"]
    if not re.fullmatch(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", secret, re.IGNORECASE):
        sys.exit(f'{SECRET_VALUES[name]}: the key "token" must contain a UUID, without a trailing newline')
    while True:
        try:
            create(servers, json.loads(Path(cluster_file).read_bytes()), name, secret)
        except (OSError, HTTPException) as error:
            sys.stderr.write(f"retrying: {error}\n")
            time.sleep(AGAIN_S)
        else:
            return


if __name__ == "__main__":
    main(*sys.argv[1:])
