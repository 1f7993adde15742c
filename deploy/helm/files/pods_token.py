"""Creates the token in PODS_TOKEN and its policy, unless they exist. Takes HOST:PORT of the servers, and the path of cluster.json."""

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

RULES = 'service_prefix "" { policy = "write" } service "consul" { policy = "read" } service "rostra-external-checks" { policy = "read" }'
AGAIN_S = 2


class Forbidden(HTTPException):
    """Status 403. A new cluster also answers so, until it has its first tokens."""


def create(servers: str, cluster: dict[str, Any], secret: str) -> None:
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
        if "pods" not in policies:
            ask("policy", {"Name": "pods", "Rules": RULES})
        ask("token", {"SecretID": secret, "Description": "pods", "Policies": [{"Name": "pods"}]})


def main(servers: str, cluster_file: str) -> None:
    secret = os.environ["PODS_TOKEN"]
    if not re.fullmatch(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", secret, re.IGNORECASE):
        sys.exit('clients.podsTokenSecret: the key "token" must have a UUID, without a line end')
    while True:
        try:
            create(servers, json.loads(Path(cluster_file).read_bytes()), secret)
        except (OSError, HTTPException) as error:
            sys.stderr.write(f"trying again: {error}\n")
            time.sleep(AGAIN_S)
        else:
            return


if __name__ == "__main__":
    main(*sys.argv[1:])
