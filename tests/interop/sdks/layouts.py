"""What the client libraries run against: a real Consul, and rostra as one agent, as five processes and as a replica.

Each has ACLs that deny by default. The ``api`` of the yielded deployment sends the management token.
"""

from contextlib import closing, contextmanager

from tests.process.harness.deployment import Deployment, dev_agent, dev_services, durable_agent
from tests.process.harness.replicas import Replica
from tests.support.consul import is_registered, knows_token, running_consul

NODE = "n1"
MANAGEMENT_TOKEN = "0b5c1f0e-6a3d-4c59-9d0a-2f6d3c7e8a41"
ACLS = f"""-hcl=primary_datacenter = "dc1"
acl {{
  enabled = true
  default_policy = "deny"
  tokens {{ master = "{MANAGEMENT_TOKEN}" agent = "{MANAGEMENT_TOKEN}" }}
}}"""
DNS_TOKEN = f'-hcl=acl {{ tokens {{ dns = "{MANAGEMENT_TOKEN}" }} }}'
"""For the readiness check, which queries DNS. Consul 1.8.7 does not have this setting."""
CHECK_RUNNER = f'-hcl=external_checks {{ enabled = true allow = ["127.0.0.0/8"] token = "{MANAGEMENT_TOKEN}" }}'
"""Runs the HTTP checks of a replica's instances."""


@contextmanager
def consul(directory, *flags):
    def is_ready(agent):
        return knows_token(agent) and is_registered(agent)

    with running_consul("-dev", ACLS, *flags, node=NODE, token=MANAGEMENT_TOKEN, ready=is_ready) as running:
        deployment = Deployment(directory, NODE, running.ports, {})
        with closing(deployment.api):
            deployment.api.act_for(MANAGEMENT_TOKEN)
            yield deployment


def agent(directory, *flags):
    return _started(dev_agent(directory, ACLS, DNS_TOKEN, *flags, node=NODE))


@contextmanager
def five_processes(directory, *flags):
    with dev_services(directory, node=NODE) as services:
        services.commands = {role: [*command, ACLS, DNS_TOKEN, *flags] for role, command in services.commands.items()}
        with _started(services):
            yield services


@contextmanager
def replica(directory, *flags):
    """A gateway and DNS without a node, in front of one durable server. Both get the ``flags``."""
    with (
        _started(durable_agent(directory / "server", ACLS, DNS_TOKEN, *flags, node=NODE)) as server,
        _started(Replica(directory / "replica", [server], ACLS, *flags)) as running,
    ):
        yield running


LAYOUTS = {"consul": consul, "agent": agent, "five-processes": five_processes, "replica": replica}


def token_with(api, name, rules):
    """Returns the secret of a new token with these rules."""
    api.put("/v1/acl/policy", {"Name": name, "Rules": rules}).raise_for_status()
    return api.put("/v1/acl/token", {"Policies": [{"Name": name}]}).raise_for_status().json()["SecretID"]


@contextmanager
def _started(deployment):
    deployment.api.act_for(MANAGEMENT_TOKEN)
    try:
        deployment.start()
        yield deployment
    except BaseException as error:
        error.add_note(deployment.output[-6000:])
        raise
    finally:
        deployment.stop()
