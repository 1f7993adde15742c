"""What is in the catalog of the tests: some services in every state, so that each page has something to show."""

from ..process.harness.http import Api

NODES = {"app-1": "10.0.3.1", "app-2": "10.0.3.2", "app-3": "10.0.3.3", "db-1": "10.0.3.40"}
INSTANCES = (
    ("app-1", "web", "web-1", "passing", ""),
    ("app-2", "web", "web-2", "warning", "slow: 900 ms"),
    ("app-3", "web", "web-3", "critical", "timeout after 10 s"),
    ("app-1", "auth", "auth-1", "passing", ""),
    ("app-2", "auth", "auth-2", "passing", ""),
    ("db-1", "billing", "billing-1", "critical", "connection refused"),
)
"""Node, service, ID, status and output of its check."""


def settle(api: Api) -> None:
    """Registers them all, and one key."""
    for number, (node, service, name, status, output) in enumerate(INSTANCES):
        check = {"CheckID": f"http-{name}", "Name": "http", "Status": status, "Output": output, "ServiceID": name}
        described = {"ID": name, "Service": service, "Port": 8080 + number, "Tags": ["blue" if number % 2 else "green"]}
        api.register(node, NODES[node], Service=described, Check=check)
    assert api.put("/v1/kv/config/web/limits.json", {"per_client": 200}).json() is True
