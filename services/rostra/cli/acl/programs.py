"""The applications that ``rostra grant -program`` supports, each with its ACL rules and a snippet for its configuration file.

An application is listed only if a test runs it with these permissions.
"""

import re
from collections.abc import Mapping, Sequence
from string import Template
from textwrap import dedent
from typing import Final, NamedTuple

from rostra.client.settings import AgentAddress
from rostra.errors import BadRequest

LOCAL_AGENT: Final = "http://127.0.0.1:8500"
FLAGS: Final = ("for", "prefix", "nodes")
"""The flags whose meaning depends on the application."""
PLACEHOLDER: Final = "TOKEN"
"""Replaces the token in the settings, because they are printed."""
_VALUE: Final = re.compile(r"[\w.-]+(/[\w.-]+)*", re.ASCII)
"""The allowed flag values. They need no escaping in rules or in any application's settings."""
_VALUE_MAX: Final = 128


class Parameter(NamedTuple):
    """What a flag of ``FLAGS`` means to an application. The flag is required if it has no default and no entry in ``_WITH_FLAG``."""

    meaning: str
    default: str = ""
    is_path: bool = False
    keeps_last_slash: bool = False


class Program(NamedTuple):
    """The rules and settings for one application, as string templates.

    The variables are the ``FLAGS``, the agent's ``$address``, ``$host`` and ``$port``, ``$folder`` (``$for`` without a trailing slash),
    ``$label`` (``$for``, or else ``$prefix``, as a DNS label) and ``$hyphenated`` (``$for`` as Spring registers it).
    """

    parameters: Mapping[str, Parameter]
    write: Sequence[str]
    """The resources that the application may write."""
    read: Sequence[str]
    extra_permissions: str
    """Describes what the token permits beyond the application's needs."""
    file: str
    """Where the settings belong."""
    settings: str
    listed: Sequence[str] = ()
    """The prefixes that the application reads recursively. With ``enable_key_list_policy``, read permission is not enough for that."""


class Recipe(NamedTuple):
    """The texts for one application, with all variables substituted."""

    rules: str
    extra_permissions: str
    file: str
    settings: str


_SESSIONS: Final = 'session_prefix ""'
_SERVICES: Final = 'service_prefix ""'
_NODES: Final = 'node_prefix ""'
_AGENTS: Final = 'agent_prefix ""'
_RUNNERS: Final = 'service "rostra-external-checks"'
"""The service under which the agents that run external checks register themselves."""
_RELEASE_LOCKS: Final = "destroy any session, which releases other programs' locks"
_READ_AGENTS: Final = "read every agent's settings, metrics and log"

_TERRAFORM: Final = Program(
    parameters={"for": Parameter("the path of the state", is_path=True, keeps_last_slash=True)},
    write=('key "$for"', 'key_prefix "$folder/.lock"', 'key_prefix "$folder/tfstate."', 'key_prefix "$for-env:"', _SESSIONS),
    read=(),
    extra_permissions=_RELEASE_LOCKS,
    file="main.tf",
    settings="""
        terraform {
          backend "consul" { path = "$for" }
        }""",
)

PROGRAMS: Final[Mapping[str, Program]] = {
    "external-checks": Program(
        parameters={"for": Parameter("the name prefix of the external nodes")},
        write=('node_prefix "$for"', _RUNNERS),
        read=(_NODES, _SERVICES),
        extra_permissions="change or remove any node whose name starts with $for",
        file="the agent's configuration",
        settings="""
            external_checks {
              enabled = true
              allow   = ["NETWORK"] # the addresses that this agent may connect to, such as 10.20.0.0/16
              token   = "TOKEN"
            }""",
    ),
    "nomad": Program(
        parameters={},
        write=(_SERVICES,),
        read=(_NODES, _AGENTS, _RUNNERS),
        extra_permissions=f"register or remove any service except rostra-external-checks; {_READ_AGENTS}",
        file="nomad.hcl",
        settings="""
            consul {
              address = "$address"
              token   = "TOKEN"
              service_identity { aud = ["consul.io"], ttl = "1h" }
              task_identity    { aud = ["consul.io"], ttl = "1h" }
            }""",
    ),
    "opentofu": _TERRAFORM,
    "patroni": Program(
        parameters={"for": Parameter("the scope"), "prefix": Parameter("the namespace", "service", is_path=True)},
        write=('service "$label"', 'key_prefix "$prefix/$for/"', _SESSIONS),
        read=(),
        extra_permissions=_RELEASE_LOCKS,
        file="patroni.yml",
        settings="""
            scope: "$for"
            namespace: "/$prefix/"
            consul:
              host: "$address"
              token: "TOKEN"
              register_service: true""",
    ),
    "prometheus": Program(
        parameters={"for": Parameter("the datacenter (optional: for discovery only, without scraping rostra)")},
        write=(),
        # It queries its agent for the name of the datacenter. A scrape of rostra needs all three to show the health of each service.
        read=(_SERVICES, _NODES, _AGENTS),
        extra_permissions=_READ_AGENTS,
        file="prometheus.yml",
        settings="""
            scrape_configs:
              - job_name: services
                consul_sd_configs:
                  - {server: "$address", token: "TOKEN", tags: [metrics]}""",
    ),
    "rabbitmq": Program(
        parameters={"for": Parameter("the service", "rabbitmq"), "prefix": Parameter("the lock_prefix", "rabbitmq", is_path=True)},
        write=('service "$for"', 'key_prefix "$prefix/"', _SESSIONS),
        read=(_NODES,),
        extra_permissions=_RELEASE_LOCKS,
        file="rabbitmq.conf",
        settings="""
            cluster_formation.peer_discovery_backend = consul
            cluster_formation.consul.host = $host
            cluster_formation.consul.port = $port
            cluster_formation.consul.acl_token = TOKEN
            cluster_formation.consul.svc = $for""",
    ),
    "service": Program(
        parameters={"for": Parameter("the name of your own service"), "nodes": Parameter("the name prefix of its nodes (optional)")},
        write=('service "$for"', 'key_prefix "$for/locks/"', _SESSIONS),
        listed=('key_prefix "$for/"',),
        read=(_SERVICES, _NODES),
        extra_permissions=f"read all services and nodes; {_RELEASE_LOCKS}",
        file="your application, as needed",
        settings="""
            # It may read the keys under $for/, and write those under $for/locks/.

            # Python, with rostra.client
            app = registered(app, "$for")
            settings = await client.keys.settings("$for/")
            election = client.election("$for/locks/leader")

            // Go, with github.com/hashicorp/consul/api
            client, err := api.NewClient(api.DefaultConfig())
            err = client.Agent().ServiceRegister(&api.AgentServiceRegistration{Name: "$for", Port: port, Check: check})
            instances, _, err := client.Health().Service(other, "", true, &api.QueryOptions{AllowStale: true})
            settings, _, err := client.KV().List("$for/", nil)
            lock, err := client.LockKey("$for/locks/leader")""",
    ),
    "spring": Program(
        parameters={"for": Parameter("spring.application.name")},
        write=('service "$hyphenated"',),
        # A comma starts the name of a profile. Without the delimiters, "shop" could read the configuration of "shop-admin".
        listed=tuple(f'key_prefix "config/{name}{delimiter}"' for name in ("$for", "application") for delimiter in "/,"),
        read=(_SERVICES, _NODES),
        extra_permissions="read the services that it does not call",
        file="application.properties",
        settings="""
            spring.application.name=$for
            spring.config.import=consul:
            spring.cloud.consul.host=$host
            spring.cloud.consul.port=$port
            spring.cloud.consul.token=$${CONSUL_HTTP_TOKEN}
            spring.cloud.consul.config.watch.wait-time=1
            spring.cloud.consul.discovery.prefer-ip-address=true
            spring.cloud.consul.discovery.query-passing=true
            spring.cloud.consul.discovery.consistency-mode=stale
            spring.cloud.consul.discovery.health-check-path=/actuator/health/readiness
            spring.cloud.consul.discovery.health-check-critical-timeout=1h
            management.endpoint.health.probes.enabled=true
            management.health.consul.enabled=false""",
    ),
    "terraform": _TERRAFORM,
    "traefik": Program(
        parameters={},
        write=(),
        read=(_SERVICES, _NODES, 'key "traefik"', 'key_prefix "traefik/"'),
        extra_permissions="read the services that it does not route",
        file="traefik.yml",
        settings="""
            providers:
              consulCatalog:
                endpoint: {address: "$address", token: "TOKEN"}
                exposedByDefault: false
                watch: true""",
    ),
    "vault": Program(
        parameters={"prefix": Parameter("the path, which also names the service", "vault", is_path=True)},
        write=('service "$label"', 'key_prefix "$prefix/"', _SESSIONS),
        read=(_AGENTS,),
        extra_permissions=f"{_RELEASE_LOCKS}; {_READ_AGENTS}",
        file="vault.hcl",
        settings="""
            storage "consul"              { address = "$address", token = "TOKEN" }
            service_registration "consul" { address = "$address", token = "TOKEN" }""",
    ),
}

_WITH_FLAG: Final[Mapping[tuple[str, str], Program]] = {
    ("prometheus", "for"): PROGRAMS["prometheus"]._replace(
        read=(_SERVICES, _NODES),
        extra_permissions="read the services that it does not scrape, in every datacenter",
        settings=PROGRAMS["prometheus"].settings.replace("tags:", 'datacenter: "$for", tags:'),
    ),
    ("rabbitmq", "prefix"): PROGRAMS["rabbitmq"]._replace(
        settings=dedent(PROGRAMS["rabbitmq"].settings) + "\ncluster_formation.consul.lock_prefix = $prefix"
    ),
    ("service", "nodes"): PROGRAMS["service"]._replace(
        write=('service "$for"', 'key_prefix "$for/locks/"', 'session_prefix "$nodes"'),
        extra_permissions="read all services and nodes; destroy any session of the nodes $nodes*, which releases other programs' locks",
    ),
    ("vault", "prefix"): PROGRAMS["vault"]._replace(
        settings="""
            storage "consul"              { address = "$address", token = "TOKEN", path = "$prefix/" }
            service_registration "consul" { address = "$address", token = "TOKEN", service = "$label" }""",
    ),
}
"""The variant of an application that applies if this optional flag is given."""

_WIDE_TERRAFORM: Final = _TERRAFORM._replace(
    parameters={"for": _TERRAFORM.parameters["for"]._replace(keeps_last_slash=False)},
    write=('key "$for"', 'key_prefix "$for/"', 'key_prefix "$for-env:"', _SESSIONS),
    extra_permissions=f"read and delete every state under $for/; {_RELEASE_LOCKS}",
)
_WIDE: Final[Mapping[str, Program]] = {
    "nomad": PROGRAMS["nomad"]._replace(
        read=(_NODES, _AGENTS), extra_permissions=f"register or remove any service, and thereby disable external checks; {_READ_AGENTS}"
    ),
    "opentofu": _WIDE_TERRAFORM,
    "terraform": _WIDE_TERRAFORM,
}
"""The permissions of ``-wide``. These rules must not change, because stored policies are compared with them."""


def recipe_of(name: str, flags: Mapping[str, str], agent: AgentAddress, *, is_wide: bool = False) -> Recipe:
    """Returns an application's rules and settings. ``flags`` holds those of ``FLAGS`` that were given. ``is_wide`` selects the wider
    permissions. Raises ``BadRequest``."""
    program = _WIDE[name] if is_wide and name in _WIDE else PROGRAMS[name]
    for flag in flags:
        program = _WITH_FLAG.get((name, flag), program)
        if flag not in program.parameters:
            raise BadRequest(f"-program {name} takes no -{flag}", field=flag)
    if (agent.is_tls or agent.socket_path) and {"address", "host"} & {*Template(program.settings).get_identifiers()}:
        raise BadRequest(f"-addr: the settings for {name} require an HTTP address on the same machine, such as {LOCAL_AGENT}", field="addr")
    values = {
        flag: _checked(name, flag, each, flags.get(flag, each.default))
        for flag, each in program.parameters.items()
        if flag in flags or each.default or (name, flag) not in _WITH_FLAG
    }
    values["label"] = re.sub("[._/]", "-", values.get("for", values.get("prefix", "")).lower())
    values["hyphenated"] = re.sub("[._-]+", "-", values.get("for", ""))
    values["folder"] = values.get("for", "").rstrip("/")
    values |= {"address": agent.url.partition("://")[2], "host": agent.host, "port": str(agent.port)}
    levels = {"write": program.write, "list": program.listed, "read": program.read}
    rules = "".join(f'{resource} {{ policy = "{level}" }}\n' for level, resources in levels.items() for resource in resources)
    return Recipe(
        *(Template(text).substitute(values) for text in (rules, program.extra_permissions, program.file, dedent(program.settings).strip()))
    )


def listing() -> str:
    """Returns one line for each application, with its flags."""
    lines = []
    for name, program in PROGRAMS.items():
        flags = (
            f"-{flag}: {each.meaning}" + (f" (default: {each.default})" if each.default else "")
            for flag, each in program.parameters.items()
        )
        lines.append(f"{name:<17}{'; '.join(flags)}".rstrip())
    return "\n".join(lines)


def _checked(name: str, flag: str, parameter: Parameter, value: str) -> str:
    ending = "/" if parameter.keeps_last_slash and value.endswith("/") else ""
    if parameter.is_path:
        value = value.strip("/")  # Patroni's namespace is written "/service/", but no key starts with a slash.
    if not value:
        raise BadRequest(f"-program {name} needs -{flag} with {parameter.meaning}", field=flag)
    if len(value) > _VALUE_MAX or not _VALUE.fullmatch(value) or ("/" in value and not parameter.is_path):
        signs = ". - _ /" if parameter.is_path else ". - _"
        raise BadRequest(
            f"-{flag}: {parameter.meaning} must be at most {_VALUE_MAX} characters long, and contain only letters, digits and {signs}",
            field=flag,
        )
    return value + ending
