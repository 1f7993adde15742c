"""Builds the help text of the agent and of the single roles.

``rostra agent -h`` lists every flag with its description, default, configuration key and environment variable; flags without effect come
last. ``rostra ROLE -h`` lists the flags that the role uses, starting with those that connect it to the other roles.
"""

import textwrap
from fnmatch import fnmatchcase
from typing import Final

from rostra.common.terminal import width
from rostra.config.key import Key, Kind, Support
from rostra.config.keys import FLAGS, GROUPS
from rostra.config.replica import REFUSED_WITH_SERVERS
from rostra.config.roles import WITHOUT_LISTENER
from rostra.config.values import render

WIDTH = 100
"""The width of help that is written to a file. On a terminal, the terminal's width is used."""
_INDENT = " " * 6
_SUPPORT = {Support.HARMLESS: "No effect in this version", Support.REFUSED: "Not supported in this version"}
_PLACEHOLDERS = {
    Kind.INT: "number",
    Kind.MAP: "key:value",
    Kind.NETWORKS: "network",
    Kind.HOSTS: "address",
    Kind.ADDRESSES: "addresses",
    Kind.STRINGS: "value",
    Kind.STRING: "value",
    Kind.GOSSIP_KEY: "value",
    Kind.TARGETS: "address",
}

_COMMON_PATTERNS: Final = "config-* hcl auto-reload-config data-dir init invite* backup-key-file metrics-addr log-* syslog pid-file"
_ROLE_PATTERNS: Final = {
    "gossip": "node* datacenter server server-port bootstrap* retry-* join* rejoin bind advertise* serf-* encrypt *-keyring-file init-from",
    "consensus": "gossip catalog bootstrap* bind server-port consensus-engine etcd-*",
    "catalog": "gossip consensus observer *-query-time admission-port backup-to",
    "local": "gossip consensus catalog node-meta server-port enable-*-checks check_output_max_size containers kubernetes",
    "dns": "servers datacenter gossip catalog client dns-* *domain recursor",
    "gateway": "servers datacenter gossip catalog local client http* grpc-port *domain recursor *-query-time allow-write-http-from ui*",
}
"""Patterns for the flags that each role uses."""
_SHARED: Final = "dev bootstrap-expect full-gateway data-dir bind grpc-addr client gossip consensus catalog"
_CONNECTING: Final = {
    "gossip": f"{_SHARED} server retry-join advertise init-from node-key-file node invite-file",
    "consensus": f"{_SHARED} advertise init-from node-key-file node",
    "catalog": f"{_SHARED} advertise init-from node-key-file node",
    "local": "gossip consensus catalog grpc-addr data-dir init-from node-key-file node",
    "dns": f"{_SHARED} init-from node-key-file node servers invite-file",
    "gateway": f"{_SHARED} init-from node-key-file node local servers invite-file",
}
"""The flags that connect each role to the others, in the order of its help."""
_ON_ONE_HOST: Final = "-bootstrap-expect 1 -full-gateway -data-dir data -bind 127.0.0.1"
_ON_OWN_HOST: Final = (
    "-bootstrap-expect 1 -full-gateway -data-dir data \\\n"
    "    -grpc-addr 0.0.0.0 -client 0.0.0.0 -gossip GOSSIP -consensus CONSENSUS -catalog CATALOG"
)


def help_text(role: str | None = None) -> str:
    """Returns the help text for the agent or for one role, wrapped to the terminal's width."""
    groups = [(title, [key for key in rows if key.flags and key.support is Support.WORKS]) for title, rows in GROUPS]
    unsupported = [key for _, rows in GROUPS for key in rows if key.flags and key.support is not Support.WORKS]
    if role is None:
        groups.append(("Consul flags that are ignored or rejected", unsupported))
    else:
        groups = _groups_of(role, groups)
    sections = ["\n\n".join([title, *(_entry(key, role) for key in keys)]) for title, keys in groups if keys]
    return "\n\n\n".join([_introduction(role), *sections]) + "\n"


def _groups_of(role: str, groups: list[tuple[str, list[Key]]]) -> list[tuple[str, list[Key]]]:
    """Returns the flags that connect the role, and then the other flags of ``groups`` that it uses."""
    connecting, patterns = _CONNECTING[role].split(), f"{_COMMON_PATTERNS} {_ROLE_PATTERNS[role]}".split()

    def is_used(key: Key) -> bool:
        return key.flags[0] not in connecting and any(fnmatchcase(key.flags[0], each) for each in patterns)

    others = [(title, list(filter(is_used, keys))) for title, keys in groups]
    return [("Connecting to the other services", [FLAGS[flag] for flag in connecting]), *others]


def _introduction(role: str | None) -> str:
    def filled(text: str) -> str:
        return textwrap.fill(text, width(WIDTH))

    command = f"rostra {role or 'agent'}"
    if role is None:
        paragraphs = [
            filled(f"Runs the agent until it is interrupted. For development: {command} -dev"),
            filled(
                "Write a flag as -flag value, -flag=value or --flag=value. Later sources override earlier ones, and lists are merged. "
                "The order is: defaults, configuration files, environment variables (ROSTRA_ followed by the key), flags, -hcl. "
                "rostra validate "
                "shows the resulting settings."
            ),
        ]
    elif role == "local":
        paragraphs = [
            filled(
                "Runs only the optional local service, which registers the node's services and runs their health checks. Use it instead of "
                "-full-gateway, with the data directory of the other services:"
            ),
            f"  {command} -data-dir data",
        ]
    else:
        paragraphs = [
            filled(
                f"Runs only the {role} service. A server consists of gossip, consensus, catalog, dns and gateway. Start them in any order, "
                "all with the same configuration: each ignores what it does not use. For development:"
            ),
            f"  {command} -dev",
            filled("For a durable server on one host:"),
            f"  {command} {_ON_ONE_HOST}",
            filled(
                "With a container or host for each service, on a trusted network (replace the uppercase words with host names or "
                "addresses):"
            ),
            f"  {command} {_ON_OWN_HOST}",
            filled("For three servers and security, see docs/guides/operate/processes.md."),
        ]
    return "\n\n".join([f"Usage: {command} [flags]", *paragraphs])


def _entry(key: Key, role: str | None) -> str:
    """Returns the help for one flag: its syntax, its description, whether it is supported, and its key and variable."""
    value = "" if key.kind is Kind.BOOL else f" <{_PLACEHOLDERS.get(key.kind, key.kind.value)}>"
    sentences = [key.help]
    if role in WITHOUT_LISTENER and (key.path in REFUSED_WITH_SERVERS or key is FLAGS["dev"]):
        sentences.append("Cannot be used with -servers.")
    if key.deprecated:
        sentences.append(f"Deprecated: use {key.deprecated}.")
    if key.support is not Support.WORKS:
        sentences.append(f"{_SUPPORT[key.support]}{': ' + key.note if key.note else ''}.")
    facts = [
        f"default {default_text(key) or 'none'}{f' ({key.why})' if key.why else ''}",
        f"key {key.path or 'none'}",
        f"env {key.variable or 'none'}",
    ]
    return "\n".join([f"  -{key.flags[0]}{value}", *_wrapped(" ".join(sentences)), *_wrapped(" | ".join(facts))])


def default_text(key: Key) -> str:
    """Returns a setting's default as text, or an empty string if it has none."""
    text = "" if key.default is None else render(key, key.default)
    return text if key.dev is None else f"{text or 'none'}, with -dev {render(key, key.dev)}"


def _wrapped(text: str) -> list[str]:
    return textwrap.wrap(text, width(WIDTH), initial_indent=_INDENT, subsequent_indent=_INDENT, break_on_hyphens=False)
