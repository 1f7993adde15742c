"""A server as five containers, and the invariant of all operations, checked from outside."""

import itertools
import re
from contextlib import suppress
from functools import partial

import dns.exception
import dns.message
import dns.query
import httpx

from tests.support.waiting import eventually

from ..harness.hints import saved_reads_at
from ..harness.http import PLAIN
from ..harness.names import Resolver
from ..harness.program import prepared_rostra
from ..pages.journey_scene import FIVE
from .containers import Container, new_volume

RECOVERY_S = 100
NUMBERS = itertools.count()


class WrongResponse(Exception):
    """Ends a wait, unlike an assertion that does not hold yet."""


class Server:
    """``data`` names its cluster's key and lasting service. A stranger has other data."""

    def __init__(self, engine, names, settings, hostname, data="own", token="", program=None):
        self.engine, self.names, self.settings, self.hostname, self.data, self.token = engine, names, settings, hostname, data, token
        self.containers = {}
        self.node, self.hints = hostname, new_volume()
        self.value = self.registered_at = None
        """The acknowledged value of the key, and the CreateIndex of the service. None after a documented loss."""
        for role in FIVE:
            self.use(self.create(role, program=program))

    def __getitem__(self, role):
        return self.containers[role]

    @property
    def http_address(self):
        return f"{self['gateway'].address}:8500"

    def create(self, role, volume=None, settings=(), **options):
        settings = self.settings | dict(settings) | {"HINTS": str(self.hints)}
        return Container(self.engine, self.names, role, settings, volume, self.hostname * (role == "gossip"), **options)

    def use(self, container):
        self.containers[container.role] = container
        self.point(container.role, container)

    def point(self, role, container):
        if name := self.settings.get(f"ROSTRA_UPSTREAMS_{role.upper()}"):
            self.names.point(name, container.address)

    def replace(self, role, volume=None, **options):
        """Keeps the volume, unless another is given."""
        self[role].remove()
        self.use(self.create(role, volume or self[role].volume, **options))

    def ask(self, path, method="GET", body=None, timeout=10, token=""):
        url = f"http://{self.http_address}/v1/{path}"
        return httpx.request(method, url, json=body, headers={"X-Consul-Token": token or self.token}, timeout=timeout, **PLAIN)

    def run(self, *words):
        environment = {"CONSUL_HTTP_ADDR": self.http_address, "CONSUL_HTTP_TOKEN": self.token}
        return prepared_rostra().run(self.engine.logs, *words, env=environment)

    def resolve(self, name):
        return Resolver(self["dns"].address, 8600).addresses(f"{name}.consul", within_s=1)

    def glance(self, name):
        """As ``resolve``, for a condition that is tried again. A query is lost while DNS starts, so its timeout is not stretched."""
        query = dns.message.make_query(f"{name}.consul.", "A", flags=0)
        response = dns.query.udp(query, self["dns"].address, port=8600, timeout=1)
        return sorted(item.to_text() for rrset in response.answer for item in rrset)

    def until(self, condition, what):
        """Waits, and meanwhile accepts only true responses and refusals."""

        def holds():
            self.engine.restart_exited()
            self._check_truth()
            return condition()

        return eventually(holds, RECOVERY_S, what)

    def _check_truth(self):
        with suppress(httpx.TransportError):
            key = self.ask(f"kv/{self.data}?raw", timeout=1)
            if self.value and key.status_code in (200, 404) and key.text != self.value:
                raise WrongResponse(f"the key is {key.text!r} instead of {self.value}")
            found = self.ask(f"catalog/service/{self.data}", timeout=1)
            if self.registered_at and found.is_success and [each["CreateIndex"] for each in found.json()] != [self.registered_at]:
                raise WrongResponse(f"the registration was removed: {found.text}")
        with suppress(OSError, dns.exception.Timeout):
            if self.glance("foreign.service" if self.data == "own" else "own.service"):
                raise WrongResponse("DNS has an instance of another cluster")

    def status_says(self, code, *patterns):
        def says():
            done = self.run("status")
            text = " ".join(done.stdout.split())
            assert (done.returncode, [each for each in patterns if not re.search(each, text)]) == (code, []), done.stdout
            return True

        self.until(says, f"status shows {patterns}")

    def logs(self, container, pattern):
        self.until(lambda: re.search(pattern, container.output), f"{container.name} logs {pattern}")

    def write(self, path, body=None):
        self.until(lambda: self.ask(path, "PUT", body).raise_for_status(), path)

    def register(self):
        """Registers the lasting service anew."""
        self.registered_at = None
        self.write("agent/service/register", {"Name": self.data, "ID": (instance := f"lasting-{next(NUMBERS)}")})
        for other in self.ask("agent/services").json().keys() - {instance}:
            self.write(f"agent/service/deregister/{other}")
        self.until(lambda: [each["ServiceID"] for each in self.ask(f"catalog/service/{self.data}").json()] == [instance], instance)
        self.registered_at = self.ask(f"catalog/service/{self.data}").json()[0]["CreateIndex"]

    def serves(self):
        """Checks the stored key, a new registration, a failed check and a deregistration."""
        number = next(NUMBERS)
        self.until(lambda: not self.value or self.ask(f"kv/{self.data}?raw").text == self.value, "the key")
        self.value = None
        self.write(f"kv/{self.data}", number)
        self.value = str(number)
        if not self.registered_at:
            self.register()
        name, address = f"web-{number}", self["gossip"].address

        def shows(states):
            checks = [each["Status"] for each in self.ask(f"health/checks/{name}").json()]
            assert (found := (checks, self.glance(f"{name}.service"))) == (states, [address] * (states == ["passing"])), found
            return True

        for path, body, states in (
            ("service/register", {"Name": name, "Check": {"TTL": "1h"}}, ["critical"]),
            (f"check/pass/service:{name}", None, ["passing"]),
            (f"check/fail/service:{name}", None, ["critical"]),
            (f"service/deregister/{name}", None, []),
        ):
            self.write(f"agent/{path}", body)
            self.until(lambda states=states: shows(states), f"the effect of {path}")

    def uses_hints(self, kind):
        """A ``barrier`` is reused with the hint of consensus, and a ``response`` with that of gossip."""
        path = {"barrier": "catalog/nodes", "response": "agent/members"}[kind]
        saved = partial(saved_reads_at, f"{self['gateway'].address}:9107", kind)
        [before] = self.until(lambda: [saved()], "the gateway's metrics")

        def has_saved():
            with httpx.Client(headers={"X-Consul-Token": self.token}, **PLAIN) as client:
                for _ in range(60):
                    client.get(f"http://{self.http_address}/v1/{path}")
            return saved() > before

        self.until(has_saved, f"the gateway reuses a {kind}")

    def is_well(self):
        self.status_says(0)
        self.serves()
