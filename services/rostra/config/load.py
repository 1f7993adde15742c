"""Builds ``Settings``: reads arguments, variables and files, merges them with the defaults, derives the rest, and reports all problems.

A setting's *path* is its dotted key, such as ``ports.dns``. ``Merged`` holds the merged settings by path: ``given`` has the paths that a
file, variable or flag has set, and ``derive`` sets a computed value. ``Diagnostics`` collects warnings, and *problems*, which prevent the
start.
"""

from collections.abc import Mapping, Sequence
from copy import copy
from pathlib import Path
from typing import Any

import msgspec

from rostra.config.access import resolve_access, resolve_default_policy
from rostra.config.addresses.machine import Machine, this_machine
from rostra.config.admission import resolve_admission, resolve_credential_lifetime, resolve_issuing
from rostra.config.audit import resolve_audit
from rostra.config.console import resolve_console
from rostra.config.etcd import resolve_etcd
from rostra.config.files import READERS, list_files, read_files, read_fragments
from rostra.config.flags import read_flags, read_variables, split_flags, split_variables, values_of
from rostra.config.key import Value
from rostra.config.keys import FLAGS, SETTINGS
from rostra.config.layouts.dev_node import resolve_dev_node
from rostra.config.layouts.node_key import resolve_node_key
from rostra.config.layouts.shared import imply_server, resolve_shared
from rostra.config.lone_server import ORIGIN as LONE_SERVER
from rostra.config.lone_server import guard_tokens, keep_on_loopback, serves_network
from rostra.config.merged import Merged, merge
from rostra.config.network import fill_templates, resolve_addresses
from rostra.config.public_grpc import resolve_public_grpc
from rostra.config.raw_values import Diagnostics
from rostra.config.repeated_ids import resolve_repeated_ids
from rostra.config.replica import resolve_replica, resolve_replica_address
from rostra.config.roles import check_listeners, resolve_roles, resolve_upstreams
from rostra.config.rules import (
    check_agentless,
    check_backups,
    check_external_checks,
    check_look_ups,
    check_telemetry,
    check_web_origins,
    resolve_data_dir,
    resolve_domains,
    resolve_http_timeouts,
    resolve_identity,
    resolve_kubernetes,
    resolve_log_level,
    resolve_server,
    resolve_watches,
)
from rostra.config.settings import Settings
from rostra.config.strict_defaults import note_strict_defaults
from rostra.config.tls import RENEWS_ITSELF, check_grpc_protocol, renewed_sections, resolve_tls, warn_of_plaintext
from rostra.config.values import ALL_ROLES, from_text, shown
from rostra.errors import ConfigError

HEARTBEAT_TIMEOUT_S, ELECTION_TIMEOUT_S = 1.0, 1.0  # times raft_multiplier, as Consul documents it
DEV_HEARTBEAT_TIMEOUT_S, DEV_ELECTION_TIMEOUT_S = 0.035, 0.052  # measured on Consul 1.8.7: a leader after about 60 ms


class Loaded(msgspec.Struct, frozen=True):
    """The settings and the warnings. ``values`` and ``origins`` have the effective value and the source of each setting by its path."""

    settings: Settings
    warnings: tuple[str, ...]
    values: Mapping[str, Value]
    origins: Mapping[str, str]
    given: frozenset[str]
    """Paths that a source has set. The other values are defaults or derived."""
    notes: tuple[str, ...] = ()
    """The defaults in effect that are stricter than Consul's."""


class Review(msgspec.Struct, frozen=True):
    """The result of checking a configuration, whether or not an agent would start with it."""

    loaded: Loaded | None
    """The loaded configuration, or None if there are problems."""
    problems: tuple[str, ...]
    warnings: tuple[str, ...]
    no_effect: tuple[str, ...]
    """The warnings that say that a setting has no effect."""
    values: Mapping[str, Value]
    """The effective values by path. A setting with a problem has its default."""
    given: frozenset[str]
    """The paths that a file, variable or flag sets."""
    notes: tuple[str, ...]
    """The defaults in effect that are stricter than Consul's."""

    def require(self) -> Loaded:
        """Returns the loaded configuration. Raises ``ConfigError`` if there are problems."""
        if self.loaded is None:
            raise ConfigError(self.problems)
        return self.loaded


def load(argv: Sequence[str], environ: Mapping[str, str], *, role: str | None = None, machine: Machine | None = None) -> Loaded:
    """Returns the settings for an agent, or for a single role if ``role`` is set. ``argv`` has the arguments of the command.

    Precedence, lowest first: defaults, changes by ``-dev``, files and directories in the order of the command line, variables, flags, and
    the fragments of ``-hcl``, which override everything in Consul too. Raises ``ConfigError`` with all problems. ``machine`` provides host
    name and addresses; the default is this machine, and tests pass another one.
    """
    return review(argv, environ, role=role, machine=machine).require()


def review(argv: Sequence[str], environ: Mapping[str, str], *, role: str | None = None, machine: Machine | None = None) -> Review:
    """Like ``load``, but returns the problems, together with the warnings."""
    return Sources(argv, environ).review(role, machine)


class Sources:
    """Flags, variables and files. They are read once, because a file may be a pipe, and can be reviewed for several processes."""

    def __init__(self, argv: Sequence[str], environ: Mapping[str, str]) -> None:
        self._diagnostics = Diagnostics()
        self._is_dev = read_sources(argv, environ, self._diagnostics)

    def merged(self) -> Merged:
        """Returns the values before any rule is applied."""
        return merge(self._diagnostics.values, is_dev=self._is_dev)

    def review(self, role: str | None, machine: Machine | None = None) -> Review:
        assert role is None or role in ALL_ROLES, role
        merged, diagnostics = self.merged(), Diagnostics(*map(copy, msgspec.structs.astuple(self._diagnostics)))
        try:
            extra = _apply_rules(merged, role, machine or this_machine(), diagnostics, is_dev=self._is_dev)
        except ConfigError:  # a rule has reported a problem after which the other rules cannot run
            extra = {}
        warnings, no_effect = tuple(diagnostics.warnings), tuple(diagnostics.no_effect)
        given, notes = frozenset(merged.given), tuple(diagnostics.notes)
        if diagnostics.problems:
            return Review(None, (*diagnostics.problems, *diagnostics.unread), warnings, no_effect, merged.values, given, notes)
        loaded = Loaded(msgspec.convert(_nested(merged, extra), Settings), warnings, merged.values, merged.origins, given, notes)
        return Review(loaded, (), warnings, no_effect, merged.values, given, notes)


def source_files(argv: Sequence[str], environ: Mapping[str, str]) -> list[Path]:
    """Returns the files that ``load`` would read now."""
    ignored = Diagnostics()
    sources = [*split_variables(environ, ignored)[0], *split_flags(argv, ignored)]
    return [file for _, file in list_files(sources, "".join(values_of(sources, "config-format")[-1:]), ignored)]


def read_sources(argv: Sequence[str], environ: Mapping[str, str], diagnostics: Diagnostics) -> bool:
    """Reads all sources in order of precedence. Returns whether ``-dev`` is set."""
    flags = split_flags(argv, diagnostics)
    sources, variables = split_variables(environ, diagnostics)
    sources += flags
    is_dev = False
    for source in sources:
        if source.key is FLAGS["dev"]:
            try:
                is_dev = from_text(source.key, source.text)
            except ValueError as error:
                diagnostics.problem(source.name, str(error))
    config_format = "".join(values_of(sources, "config-format")[-1:])
    if config_format not in ("", *READERS):
        diagnostics.problem("-config-format", f"invalid value {shown(config_format)}: must be one of: {', '.join(READERS)}")
        config_format = ""
    read_files(sources, config_format, diagnostics)
    read_variables(variables, diagnostics)
    read_flags(flags, diagnostics)
    read_fragments(values_of(flags, "hcl"), diagnostics)
    return is_dev


def _apply_rules(merged: Merged, role: str | None, machine: Machine, diagnostics: Diagnostics, *, is_dev: bool) -> dict[str, Value]:
    """Applies the rules between settings. Returns the derived values by their path in ``Settings``."""
    resolve_replica(merged, role, machine, diagnostics, is_dev=is_dev)
    imply_server(merged, role)
    admitted = resolve_admission(merged, diagnostics, is_dev=is_dev)
    resolve_roles(merged, role, diagnostics)
    dev_dir, dev_addr = resolve_dev_node(merged, role, diagnostics, is_dev=is_dev)
    spans_hosts = resolve_shared(merged, role, diagnostics)
    admitted = resolve_node_key(merged, admitted, diagnostics, spans_hosts=spans_hosts)
    resolve_etcd(merged, diagnostics, is_admitted=admitted.expected_voters is not None)
    resolve_kubernetes(merged, diagnostics)
    check_external_checks(merged, diagnostics)
    check_agentless(merged, diagnostics)
    resolve_data_dir(merged, role, diagnostics, is_dev=is_dev)
    voters_expected = resolve_server(merged, diagnostics, is_dev=is_dev, expected_voters=admitted.expected_voters)
    by_gossip = resolve_upstreams(merged, role, dev_dir or merged.values["data_dir"], diagnostics, is_dev=is_dev)
    check_listeners(merged, role, diagnostics, is_dev=is_dev)
    resolve_identity(merged, machine, diagnostics)
    resolve_domains(merged, diagnostics)
    check_web_origins(merged, diagnostics)
    check_look_ups(merged, diagnostics)
    check_backups(merged, diagnostics)
    resolve_log_level(merged)
    check_telemetry(merged, diagnostics)
    resolve_http_timeouts(merged)
    resolve_console(merged, diagnostics)
    fill_templates(merged, machine, diagnostics)
    keep_on_loopback(merged, diagnostics, voters_expected=voters_expected, spans_hosts=spans_hosts)
    tagged = resolve_addresses(merged, machine, diagnostics, spans_hosts=spans_hosts)
    resolve_replica_address(merged, machine)
    renews_itself = RENEWS_ITSELF in admitted.extra
    resolve_tls(merged, diagnostics, renews_itself=renews_itself)
    public_grpc = resolve_public_grpc(merged, diagnostics)
    check_grpc_protocol(merged, diagnostics)
    resolve_access(merged, diagnostics)
    has_default_policy = resolve_default_policy(merged, diagnostics, is_dev=is_dev)
    stays_alone = guard_tokens(merged, diagnostics, voters_expected=voters_expected)
    note_strict_defaults(merged, diagnostics)
    resolve_credential_lifetime(merged, diagnostics)
    warn_of_plaintext(merged, diagnostics)
    resolve_repeated_ids(merged, diagnostics)
    multiplier = merged.values["performance.raft_multiplier"]
    heartbeat, election = (DEV_HEARTBEAT_TIMEOUT_S, DEV_ELECTION_TIMEOUT_S) if is_dev else (HEARTBEAT_TIMEOUT_S, ELECTION_TIMEOUT_S)
    return {
        "dev": is_dev,
        "ports.unasked": _optional_ports(merged, role),
        "server.voters_expected": voters_expected,
        "server.stays_alone": stays_alone,
        "acl.has_default_policy": has_default_policy,
        "addresses.binds_like_node": "gossip" not in merged.values["roles"] and merged.given.isdisjoint(("bind_addr", "advertise_addr")),
        "server.heartbeat_timeout_s": heartbeat * multiplier,
        "server.election_timeout_s": election * multiplier,
        "roles.catalog_by_gossip": by_gossip,
        "roles.may_lack_local": "local" not in merged.values["roles"] and "upstreams.local" not in merged.given,
        "roles.spans_hosts": spans_hosts,
        "roles.dev_dir": dev_dir,
        "roles.dev_addr": dev_addr,
        "addresses.is_kept_on_loopback": merged.origins["bind_addr"] == LONE_SERVER,
        "addresses.serves_network": serves_network(merged, merged.values["roles"]),
        "addresses.tagged": tagged,
        "watches": resolve_watches(merged, diagnostics),
        **public_grpc,
        **admitted.extra,
        **renewed_sections(merged, renews_itself=renews_itself),
        **resolve_issuing(merged, admitted, diagnostics),
        **resolve_audit(merged, diagnostics),
    }


def _optional_ports(merged: Merged, role: str | None) -> tuple[str, ...]:
    """Returns the default ports that the process may start without if they are taken. A process that runs only dns or the gateway requires
    its DNS or HTTP port, unless it was given another listener. A replica (a process with ``-servers``, which belongs to no node) always
    requires it."""
    names: tuple[str, ...] = ("dns", "http", "grpc")
    if merged.values["servers"] or (role in ("dns", "gateway") and not _has_other_listener(merged, role)):
        names = ("grpc",)
    return tuple(name for name in names if f"ports.{name}" not in merged.given)


def _has_other_listener(merged: Merged, role: str) -> bool:
    """Whether the configuration requests a listener for clients besides the default DNS or HTTP port."""
    names = ("dns", "dns_tls") if role == "dns" else ("http", "https", "grpc", "grpc_tls")
    has_port = any(f"ports.{name}" in merged.given and merged.values[f"ports.{name}"] > 0 for name in names)
    return has_port or any(each.startswith("unix:") for name in names for each in merged.values.get(f"addresses.{name}", ()))


def _nested(merged: Merged, extra: Mapping[str, Value]) -> dict[str, Any]:
    """Returns all values as nested tables for ``Settings``. Joins the lists of two keys with one path (``service`` and ``services``)."""
    by_field: dict[str, Value] = dict(extra)
    for path, key in SETTINGS.items():
        if key.field:
            value = merged.values[path]
            by_field[key.field] = by_field[key.field] + value if key.field in by_field else value
    nested: dict[str, Any] = {}
    for field, value in by_field.items():
        *groups, name = field.split(".")
        table = nested
        for group in groups:
            table = table.setdefault(group, {})
        table[name] = value
    return nested
