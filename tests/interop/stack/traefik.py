"""Configures Traefik through the KV store."""

import base64

from ...process.harness.http import Api

PATH = "/v1/status/leader"
"""The agent itself is the backend of every route."""


def put_keys(api: Api, values: dict[str, str]) -> None:
    encoded = {f"traefik/http/{key}": base64.b64encode(value.encode()).decode() for key, value in values.items()}
    api.put("/v1/txn", [{"KV": {"Verb": "set", "Key": key, "Value": value}} for key, value in encoded.items()]).raise_for_status()
