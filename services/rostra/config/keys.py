"""The table of all flags, environment variables and configuration keys of Consul and rostra, in the groups of the help text."""

from collections.abc import Mapping
from typing import Final

from rostra.config.key import Key, Support
from rostra.config.rows.backup import BACKUP
from rostra.config.rows.definitions import CHECK, SERVICE
from rostra.config.rows.discovery import AGENTLESS, DISCOVERY, DNS, EXTERNAL_CHECKS, KUBERNETES, QUERIES
from rostra.config.rows.identity import ADDRESS_KEYS, IDENTITY, PORTS
from rostra.config.rows.listeners import CONSOLE, HTTP, LIMITS, MESH
from rostra.config.rows.own import ADMISSION, ENGINE, ROLES, SOURCES
from rostra.config.rows.security import ACL, TLS
from rostra.config.rows.server import GOSSIP, JOIN, SERVER
from rostra.config.rows.telemetry import LOGS, TELEMETRY

GROUPS: tuple[tuple[str, tuple[Key, ...]], ...] = (
    ("Configuration sources", SOURCES),
    ("Node", IDENTITY),
    ("Server", SERVER),
    ("Secure clusters", ADMISSION),
    ("Scheduled backups", BACKUP),
    ("Joining and leaving", JOIN),
    ("Addresses", ADDRESS_KEYS),
    ("Ports", PORTS),
    ("Roles", ROLES),
    ("etcd backend", ENGINE),
    ("Gossip", GOSSIP),
    ("Kubernetes pods", KUBERNETES),
    ("External checks", EXTERNAL_CHECKS),
    ("Applications without an agent", AGENTLESS),
    ("Services and checks", DISCOVERY),
    ("DNS", DNS),
    ("Queries", QUERIES),
    ("Limits", LIMITS),
    ("HTTP", HTTP),
    ("Logs", LOGS),
    ("Telemetry", TELEMETRY),
    ("Access control", ACL),
    ("TLS", TLS),
    ("Console", CONSOLE),
    ("Service mesh and other settings", MESH),
)

SETTINGS: Mapping[str, Key] = {key.path: key for _, rows in GROUPS for key in rows if key.path}
"""The settings by configuration path."""

DEFINITION_FIELDS: Mapping[str, Key] = {key.path: key for key in (*SERVICE, *CHECK)}
"""The fields of ``service.`` and ``check.``. They are not settings of the agent, but have the same kind of row."""

FLAGS: Mapping[str, Key] = {flag: key for _, rows in GROUPS for key in rows for flag in key.flags}
VARIABLES: Mapping[str, Key] = {key.variable: key for _, rows in GROUPS for key in reversed(rows) if key.variable}
"""The settings by environment variable. If two rows of a group have the same variable, the first wins: ``ROSTRA_ACL_DEFAULT_POLICY`` would
fit both ``acl.default_policy`` and its old name."""

__all__ = ["DEFINITION_FIELDS", "DEFINITION_TABLES", "FLAGS", "GROUPS", "SETTINGS", "SETTING_TABLES", "VARIABLES", "Key", "Support"]


def _tables_of(keys: Mapping[str, Key]) -> frozenset[str]:
    return frozenset(path[:offset] for path in keys for offset, character in enumerate(path) if character == ".")


SETTING_TABLES: Final = _tables_of(SETTINGS)
"""Paths of tables of settings, such as ``dns_config`` or ``dns_config.soa``."""

DEFINITION_TABLES: Final = _tables_of(DEFINITION_FIELDS)
"""Paths of tables within ``service.`` and ``check.``."""
