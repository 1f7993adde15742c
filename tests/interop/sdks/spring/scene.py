"""One test's service: its name, its token and its applications."""

import itertools
from contextlib import contextmanager

from tests.interop.sdks.layouts import NODE, token_with
from tests.support.ports import free_port
from tests.support.waiting import eventually

WAIT_S = 15
ANONYMOUS = "00000000-0000-0000-0000-000000000002"
HEARTBEATS = {"discovery.heartbeat.enabled": True}
REREGISTER = {**HEARTBEATS, "discovery.heartbeat.reregister-service-on-failure": True}
UNREGISTERED = {"discovery.register": False}

_numbers = itertools.count()


class Scene:
    """``layout`` is a key of ``LAYOUTS``, and ``cluster`` is its deployment."""

    def __init__(self, client, jvm, layout, cluster):
        self.client = client
        self.jvm = jvm
        self.layout = layout
        self.cluster = cluster
        self.api = cluster.api
        self.name = f"web{next(_numbers):03}"
        self.may_register = f'service "{self.name}" {{ policy = "write" }}\n'
        self.may_read = f'service "{self.name}" {{ policy = "read" }}\n'
        node = 'node_prefix "agentless"' if layout == "replica" else f'node "{NODE}"'
        self.may_see_nodes = f'{node} {{ policy = "read" }}\n'

    @property
    def ignores_refusals(self):
        """Whether the client continues after an error status as if the request had succeeded."""
        return self.client.version.startswith("5.")

    def token(self, rules):
        return token_with(self.api, f"policy{next(_numbers)}", rules)

    @contextmanager
    def anonymous_token_with(self, rules):
        name = f"policy{next(_numbers)}"
        policy = self.api.put("/v1/acl/policy", {"Name": name, "Rules": rules}).raise_for_status().json()
        self.api.put(f"/v1/acl/token/{ANONYMOUS}", {"Policies": [{"Name": name}]}).raise_for_status()
        try:
            yield
        finally:
            self.api.ask("DELETE", f"/v1/acl/policy/{policy['ID']}").raise_for_status()

    def application(self, token, consul=None, *, address="127.0.0.1", port=None, spring=None):
        """Returns a context manager that runs the service. ``consul`` has the properties below ``spring.cloud.consul``."""
        host, _, http_port = self.cluster.http_address.partition(":")
        consul = {
            "host": host,
            "port": http_port,
            "config.enabled": False,
            "config.acl-token": token,
            "discovery.acl-token": token,
            "discovery.hostname": address,
            **(consul or {}),
        }
        return self.jvm.application(
            {
                "spring.application.name": self.name,
                "spring.cloud.client.hostname": f"host-{address}",  # only for IDs, which must start with a letter
                "server.address": address,
                "server.port": port or free_port(address),
                **{f"spring.cloud.consul.{name}": value for name, value in consul.items()},
                **(spring or {}),
            }
        )

    def instances(self):
        return self.api.get(f"/v1/health/service/{self.name}").raise_for_status().json()

    def statuses(self):
        """Returns the statuses of the service's checks in the catalog, sorted."""
        return sorted(check["Status"] for check in self.api.get(f"/v1/health/checks/{self.name}").raise_for_status().json())

    def wait_for(self, *statuses):
        """Waits until the service's checks have these statuses. Without any, it waits until the service is gone."""

        def has_statuses():
            assert self.statuses() == sorted(statuses), self.instances()
            return True

        eventually(has_statuses, WAIT_S, f"the checks of {self.name} are {statuses}")
