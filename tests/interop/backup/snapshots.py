"""Requests and snapshot commands that work with rostra and Consul."""

import subprocess
from pathlib import Path
from typing import Any

import httpx

from tests.support.consul import Agent

from ...process.harness.deployment import Deployment
from ..access.agents import ROOT


def ask(agent: Agent | Deployment, path: str, body: Any = None, method: str = "PUT", token: str = ROOT) -> Any:
    content = {"content": body} if isinstance(body, bytes) else {"json": body}
    url, headers = f"http://{agent.http_address}{path}", {"X-Consul-Token": token}
    response = httpx.request(method, url, headers=headers, timeout=60, trust_env=False, verify=False, **content)
    assert response.status_code == 200, response.text
    return response.json() if "json" in response.headers.get("content-type", "") else response.content


def consul_snapshot(agent: Agent | Deployment, verb: str, file: Path) -> None:
    command = ["consul", "snapshot", verb, f"-http-addr={agent.http_address}", f"-token={ROOT}", str(file)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stderr
