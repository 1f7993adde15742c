"""What a user keeps on the node: service instances, a lock and tokens. Each can be compared with the responses of DNS and the HTTP API.

``verify`` raises ``Violation`` for a wrong response. An error, or no response, is never wrong.
"""

import itertools
import socket
import uuid
from collections import defaultdict
from contextlib import suppress

import dns.exception
import dns.rcode
import httpx

from tests.support.pressure import stretched
from tests.support.waiting import Stopwatch

from ..harness.http import PLAIN
from ..harness.names import Resolver
from ..operations.containers import OUTSIDE
from .losses import Harm
from .node import NAME_PREFIX
from .plan import Access

GLANCE_S = 0.25
"""The timeout of a request that is repeated anyway."""
HEALTHY_INSTANCES = 4
CHECK_INTERVAL_S = 2
NOTICE_S = 20 + 2 * CHECK_INTERVAL_S
"""After a restart of less than 20 s, a check keeps its status until its first run."""


class Violation(Exception):
    """Ends a wait, unlike an assertion that does not hold yet."""


class Client:
    """Sends requests to the node, or to another server. It follows their addresses."""

    def __init__(self, name, address_of, token):
        self.name = name
        self._address_of = address_of
        self._token = token

    def request(self, method, path, body=None, *, token=None, within_s=3):
        url = f"http://{self._address_of('gateway')}:8500/v1/{path}"
        headers = {"X-Consul-Token": self._token if token is None else token}
        return httpx.request(method, url, json=body, headers=headers, timeout=stretched(within_s), **PLAIN)

    def get(self, path):
        return self.request("GET", path).raise_for_status().json()

    def put(self, path, body=None):
        return self.request("PUT", path, body).raise_for_status()

    def glance(self, path, token=None):
        """Returns None instead of a server error, or if nothing responds."""
        with suppress(httpx.TransportError):
            response = self.request("GET", path, token=token, within_s=GLANCE_S)
            return None if response.is_server_error else response
        return None

    def resolve(self, service):
        """Returns the addresses, or None as ``glance`` does."""
        with suppress(OSError, EOFError, dns.exception.Timeout):
            response = Resolver(self._address_of("dns"), 8600).ask(f"{service}.service.consul", tcp=True, within_s=GLANCE_S)
            if response.rcode() in (dns.rcode.NOERROR, dns.rcode.NXDOMAIN):
                return {item.to_text() for rrset in response.answer for item in rrset}
        return None


class Instances:
    """The instances of one service, by address. The node checks their TCP ports. Without ``local``, the user reports their health."""

    def __init__(self, node, own, clients):
        self._node, self._own, self._clients = node, own, clients
        self._numbers = itertools.count(1)
        self._healthy = {}
        """The listening socket of each."""
        self._external = set()
        """Those that are registered in the catalog, and not on the node."""
        self._failed = {}
        """The time since each has failed."""
        self._gone = defaultdict(set)
        """The failed instances that each client has seen leave DNS."""

    def verify(self, excused):
        for client in self._clients:
            if (found := client.resolve("app")) is None:
                continue
            if returned := found & self._gone[client.name]:
                raise Violation(f"the failed instances {sorted(returned)} have returned to the DNS of {client.name}")
            if (missing := self._healthy.keys() - found) and Harm.HEALTHY_INSTANCE_MISSING not in excused:
                raise Violation(f"the healthy instances {sorted(missing)} are missing in the DNS of {client.name}")
            # A critical node hides all its instances, also one whose check has not run since it failed.
            noticed = {each for each, watch in self._failed.items() if found or watch.elapsed_s > NOTICE_S}
            self._gone[client.name] |= noticed - found

    def have_failed_left(self):
        return all(self._failed.keys().isdisjoint(client.resolve("app") or ()) for client in self._clients)

    def are_exact(self):
        found = {client.name: client.resolve("app") for client in self._clients}
        assert all(each == self._healthy.keys() for each in found.values()), f"DNS has {found} instead of {sorted(self._healthy)}"
        return True

    def fail_one(self):
        """Keeps the last healthy one. An external instance can only fail while the API works."""
        if len(self._healthy) > 1:
            address = next(iter(self._healthy))
            if address in self._external:
                self._register_external(address, "critical")
            self._healthy.pop(address).close()
            self._failed[address] = Stopwatch()

    @property
    def needs_api_to_fail(self):
        return next(iter(self._healthy)) in self._external

    def replenish(self, *, registers_all):
        """Registers new instances in place of the failed ones, and on the node in place of external ones. Can be repeated."""
        for address in [each for each in self._healthy if each in self._external and self._node.checker]:
            self._own.put("catalog/deregister", {"Node": f"{NAME_PREFIX}external", "ServiceID": address})
            self._healthy.pop(address).close()
        for address, listener in self._healthy.items() if registers_all else ():
            self._register(address, listener)
        while len(self._healthy) < HEALTHY_INSTANCES:
            address = f"10.9.0.{next(self._numbers)}"
            listener = socket.create_server((OUTSIDE, 0), backlog=1024)
            self._register(address, listener)
            self._healthy[address] = listener

    def _register(self, address, listener):
        if self._node.checker:
            check = {"TCP": f"{OUTSIDE}:{listener.getsockname()[1]}", "Interval": f"{CHECK_INTERVAL_S}s"}
            self._own.put("agent/service/register", {"Name": "app", "ID": address, "Address": address, "Check": check})
        else:
            self._register_external(address, "passing")
            self._external.add(address)

    def _register_external(self, address, status):
        service = {"Service": "app", "ID": address, "Address": address}
        check = {"CheckID": address, "Name": "health", "ServiceID": address, "Status": status}
        self._own.put("catalog/register", {"Node": f"{NAME_PREFIX}external", "Address": OUTSIDE, "Service": service, "Check": check})


class Lock:
    """A lock whose session depends only on the node's health."""

    def __init__(self, own, clients):
        self._own, self._clients = own, clients
        self._session = None

    def verify(self, excused):
        if self._session is None:
            return
        for client in self._clients:
            if (response := client.glance(f"kv/{self._session}")) is None:
                continue
            if not response.is_success:
                raise Violation(f"{client.name} returns {response.status_code} for the key of the lock: {response.text}")
            if response.json()[0].get("Session") != self._session and Harm.LOCK_RELEASED not in excused:
                raise Violation(f"the node has lost its lock, as {client.name} shows")

    def acquire(self):
        """Takes a new lock, unless the node still has one."""
        if self._session is None or not self._own.get(f"kv/{self._session}")[0].get("Session"):
            session = self._own.put("session/create").json()["ID"]
            assert self._own.put(f"kv/{session}?acquire={session}").json()
            self._session = session


class Tokens:
    """The node's default token, and deleted tokens. Each default token sees only its own instance of the service ``token``."""

    def __init__(self, node, own):
        self._node, self._own = node, own
        self._numbers = itertools.count(1)
        self._configured = self._default = None
        """The address of the instance that the token sees."""
        self._doomed = None
        self._deleted = []

    def verify(self, excused):
        for secret in self._deleted[-2:]:
            if (response := self._own.glance("catalog/service/token?stale", secret)) is not None and response.is_success:
                raise Violation("the gateway accepts a deleted token again")
        if self._default is None:
            return
        for process, found in self._defaults_in_use().items():
            if found is not None and found != {self._default}:
                used = "the configured token" if found == {self._configured} else f"a token that sees {sorted(found)}"
                raise Violation(f"{process} uses {used}, but the default token sees {self._default}")

    def create_configured(self):
        self._configured = self._default = self._create(self._node.configured_token)

    def forget_default(self):
        """Accepts any default token until the next replacement."""
        self._default = None

    def replace_default(self):
        self._default = None
        secret = str(uuid.uuid4())
        address = self._create(secret)
        self._own.put("agent/token/default", {"Token": secret})
        self._default = address

    def is_default_in_use(self):
        """``verify`` checks which token it is."""
        return all(self._defaults_in_use().values())

    def revoke_one(self):
        """Deletes the token that the gateway has seen before the step, and creates the next. Returns whether that is done."""
        if self._doomed is not None:
            self._own.request("DELETE", f"acl/token/{self._doomed['AccessorID']}")
            assert self._own.request("GET", "catalog/service/token?stale", token=self._doomed["SecretID"]).status_code == 403
            self._deleted.append(self._doomed["SecretID"])
            self._doomed = None
        self._doomed = self._own.put("acl/token", {"ServiceIdentities": [{"ServiceName": "any"}]}).json()
        self._own.glance("catalog/service/token", self._doomed["SecretID"])
        return True

    def _defaults_in_use(self):
        response = self._own.glance("catalog/service/token?stale", token="")
        found = {"the gateway": response and {each["Address"] for each in (response.json() if response.is_success else ())}}
        if self._node.layout.access is not Access.SECURE:  # there, DNS has its own token
            found["DNS"] = self._own.resolve("token")
        return found

    def _create(self, secret):
        number = next(self._numbers)
        name, address = f"token-{number}", f"10.8.0.{number}"
        readable = ('service_prefix ""', f'node_prefix "{NAME_PREFIX}"', f'node "{name}"')
        self._own.put("catalog/register", {"Node": name, "Address": address, "Service": {"Service": "token"}})
        self._own.put("acl/policy", {"Name": name, "Rules": "\n".join(f'{each} {{ policy = "read" }}' for each in readable)})
        self._own.put("acl/token", {"SecretID": secret, "Policies": [{"Name": name}]})
        return address
