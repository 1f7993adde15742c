"""Cross-checks the merged settings and derives values from them: node identity, domains, HTTP, server, data directory, backups and watches.

``load`` calls each function here. ``Merged`` holds the merged settings by path: ``given`` has the paths that a file, variable or flag has
set, and ``derive`` sets a computed value. ``Diagnostics`` collects warnings, and *problems*, which prevent the start. Its ``bad_paths`` are
the settings already reported as invalid, and ``is_partial`` means that a file could not be read; both suppress follow-up messages.

The setting ``servers`` makes the process a *replica*: it runs only dns or the gateway, and belongs to no node.
"""

import re
import uuid

from rostra.common.files.shared_directory import own_directory
from rostra.common.model.address_parsing import is_host_name
from rostra.common.programs.look_ups import KEYS, LookUp, kubeconfig_of, require_extra
from rostra.common.system import SOCKET_PATH_MAX
from rostra.common.watches.plans import MESH_WATCH_TYPES, Plan, read_plan
from rostra.config.addresses.machine import Machine
from rostra.config.etcd import is_on_etcd
from rostra.config.keys import SETTINGS
from rostra.config.merged import Merged
from rostra.config.raw_values import Diagnostics, did_you_mean
from rostra.config.roles import SERVER_ROLES, STATEFUL_ROLES
from rostra.config.values import shown
lazy from rostra.common.backup.schedule import NOT_SEALED, bucket_and_prefix
lazy from rostra.common.backup.seal import public_key

HTTP_ALIASES = {
    "limits.http_max_request_body_size": "http_config.max_body_bytes",
    "http_config.read_header_timeout": "http_config.header_timeout",
    "http_config.read_timeout": "http_config.body_timeout",
}
META_COUNT_MAX, META_KEY_MAX, META_VALUE_MAX = 64, 128, 512
LABEL_MAX = 63
NODE_NAME_MAX = 255
DOMAIN_MAX = 253
_LONGEST_SOCKET = "/consensus.sock"
_LABEL = re.compile(rf"[a-z0-9_]([a-z0-9_-]{{0,{LABEL_MAX - 2}}}[a-z0-9_])?")
_DATACENTER = re.compile(r"[a-z0-9_-]{1,64}")
_ORIGIN = re.compile(r"https?://([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?")
_META_KEY = re.compile(r"[A-Za-z0-9_-]+")


def resolve_identity(merged: Merged, machine: Machine, diagnostics: Diagnostics) -> None:
    """Decides name, ID, datacenter and metadata of the node. If gossip runs in another process, values that are not set stay empty: gossip
    provides them."""
    has_gossip = "gossip" in merged.values["roles"]
    values = merged.values
    if not values["node_name"] and has_gossip:
        merged.derive("node_name", machine.host_name, "host name")
        merged.given.discard("node_name")
    if values["node_name"] or has_gossip:
        _check_node_name(values["node_name"], merged.origin("node_name"), diagnostics)
    if values["node_id"]:
        try:
            merged.derive("node_id", str(uuid.UUID(values["node_id"])), merged.origins["node_id"])
        except ValueError:
            diagnostics.problem(merged.origin("node_id"), f"node_id: {shown(values['node_id'])} is not a UUID")
    if "datacenter" in merged.given or has_gossip or values["servers"]:
        datacenter = values["datacenter"].lower()
        if not _DATACENTER.fullmatch(datacenter):
            diagnostics.problem(merged.origin("datacenter"), f"datacenter: {shown(datacenter)} must be 1 to 64 letters, digits, - and _")
        merged.derive("datacenter", datacenter, merged.origins["datacenter"])
    else:
        merged.derive("datacenter", "", "gossip")
    _check_meta(values["node_meta"], merged.origin("node_meta"), diagnostics)


def _check_node_name(name: str, origin: str, diagnostics: Diagnostics) -> None:
    if not name or not name.isprintable() or len(name.encode()) > NODE_NAME_MAX or re.search(r"[\s/]", name):
        diagnostics.problem(
            origin, f"node_name: {shown(name)} is not a valid node name: must be 1 to {NODE_NAME_MAX} characters, without spaces or slashes"
        )
        return
    if not is_host_name(name):
        diagnostics.warn(
            origin,
            f"the node name {shown(name)} is not a valid host name (labels of 1 to {LABEL_MAX} letters, digits and inner dashes): "
            "DNS lookups for it may fail, and NS responses omit it; choose another name with -node",
        )


def _check_meta(meta: dict[str, str], origin: str, diagnostics: Diagnostics) -> None:
    if len(meta) > META_COUNT_MAX:
        diagnostics.problem(origin, f"node_meta: {len(meta)} pairs exceed the limit of {META_COUNT_MAX}")
    for key, value in meta.items():
        if not _META_KEY.fullmatch(key) or len(key) > META_KEY_MAX:
            diagnostics.problem(origin, f"node_meta: the key {shown(key)} must be 1 to {META_KEY_MAX} letters, digits, - and _")
        elif key.startswith("consul-"):
            diagnostics.problem(origin, f"node_meta: the key {shown(key)} uses the reserved prefix consul-")
        if len(value) > META_VALUE_MAX:
            diagnostics.problem(
                origin, f"node_meta: the value of {shown(key)} has {len(value)} characters, which exceeds the limit of {META_VALUE_MAX}"
            )


def resolve_domains(merged: Merged, diagnostics: Diagnostics) -> None:
    """Converts the domains to lower case, with a final dot."""
    for path in ("domain", "alt_domain"):
        text = merged.values[path]
        domain = text.lower().removesuffix(".")
        if not domain and path == "alt_domain":
            continue
        if not text:
            domain = SETTINGS[path].default.removesuffix(".")
        if len(domain) > DOMAIN_MAX or not all(_LABEL.fullmatch(label) for label in domain.split(".")):
            diagnostics.problem(merged.origin(path), f"{path}: {shown(text)} is not a valid domain name")
        merged.derive(path, f"{domain}.", merged.origins[path])


def check_web_origins(merged: Merged, diagnostics: Diagnostics) -> None:
    """Checks the web origins. Browsers send them as ``Origin``: the URL of a page without its path."""
    path = "http_config.web_origins"
    for origin in merged.values[path]:
        if not _ORIGIN.fullmatch(origin):
            diagnostics.problem(merged.origin(path), f"{path}: {shown(origin)} is not a valid web origin, such as https://ops.example")


def resolve_http_timeouts(merged: Merged) -> None:
    """Maps Consul's names for the HTTP limits to rostra's. Consul's ``read_timeout`` covers the whole request, so it limits the headers
    too."""
    for source, path in HTTP_ALIASES.items():
        if source in merged.given and path not in merged.given:
            merged.derive(path, merged.values[source], merged.origins[source])
    read_timeout = "http_config.read_timeout"
    if read_timeout in merged.given and merged.values[read_timeout] < merged.values["http_config.header_timeout"]:
        merged.derive("http_config.header_timeout", merged.values[read_timeout], merged.origins[read_timeout])


def resolve_server(merged: Merged, diagnostics: Diagnostics, *, is_dev: bool, expected_voters: int | None = None) -> int:
    """Checks the settings of a server. Returns how many servers the first election waits for (``Server.voters_expected``).
    ``expected_voters`` is that number for a node with ``-init`` or ``-invite``."""
    values = merged.values
    is_server, expected = bool(values["server"]), int(values["bootstrap_expect"])
    for path in ("bootstrap", "bootstrap_expect"):
        if values[path] and not is_server:
            diagnostics.problem(merged.origin(path), f"{path} is only valid on servers: add -server")
    if values[path := "disable_kv_key_validation"] and not is_server and not {"consensus", "catalog"} & set(values["roles"]):
        diagnostics.warn(merged.origin(path), f"{path} has no effect in this process: set it on the servers, which validate all key names")
    if values["bootstrap"] and expected > 1:
        diagnostics.problem(merged.origin("bootstrap"), f"bootstrap conflicts with bootstrap_expect = {expected}: remove one of them")
    if is_dev and expected > 1:
        diagnostics.problem(
            merged.origin("bootstrap_expect"),
            "bootstrap_expect: cannot be greater than 1 with -dev, which runs a single server that elects itself",
        )
    if values["leave_on_terminate"] is None:
        merged.derive("leave_on_terminate", not is_server, "server default" if is_server else "client default")
    if expected_voters is not None:
        return 1 if is_server and values["consensus_engine"] == "etcd" else expected_voters
    if is_dev or values["bootstrap"] or is_on_etcd(merged):
        expected = 1
    has_consensus = "consensus" in values["roles"]
    if has_consensus and is_server and not is_dev and not is_on_etcd(merged):
        _check_first_election(merged, expected, diagnostics)
        if values["raft_first_index"] > 1 and expected != 1:
            diagnostics.problem(
                merged.origin("raft_first_index"),
                "raft_first_index is only valid on a server that bootstraps a cluster alone: add -bootstrap-expect=1",
            )
    return expected


def resolve_log_level(merged: Merged) -> None:
    """Replaces an empty log level, as from an unfilled template, with the default."""
    if not merged.values["log_level"]:
        merged.derive("log_level", SETTINGS["log_level"].default, "default")


def check_telemetry(merged: Merged, diagnostics: Diagnostics) -> None:
    """Reports invalid telemetry addresses, prefixes and tags. A filter rule without a sign is only a warning, as in Consul."""
    forms = {
        "statsd_address": (r"(\S*:(?P<port>[0-9]{1,5}))?", "must be HOST:PORT"),
        "dogstatsd_addr": (r"(unix://[^\0]+|\S*:(?P<port>[0-9]{1,5}))?", "must be HOST:PORT or unix://PATH"),
        "metrics_prefix": (r"([A-Za-z_][\w.-]*)?", "must start with a letter, and contain only letters, digits and . _ -"),
        "dogstatsd_tags": (r"[^|\n]*", "must not contain | or a newline"),
        "prefix_filter": (r"[-+].*", "is ignored: it must start with + or -"),
    }
    for name, (form, mistake) in forms.items():
        path, report = f"telemetry.{name}", diagnostics.warn if name == "prefix_filter" else diagnostics.problem
        for text in [value] if isinstance(value := merged.values[path], str) else value:
            found = re.fullmatch(form, text, re.ASCII)
            if found is None or not 0 < int(found.groupdict().get("port") or 1) < 65536:
                report(merged.origin(path), f"{path}: {shown(text)} {mistake}")


def check_look_ups(merged: Merged, diagnostics: Diagnostics) -> None:
    """Warns of keys that a provider does not have. Consul ignores them, but a misspelt selector finds the wrong machines."""
    for path in ("retry_join", "retry_join_wan"):
        for entry in merged.values[path]:
            for key in entry.unknown_keys if isinstance(entry, LookUp) else ():
                hint = did_you_mean(key, KEYS[entry.provider])  # the key is not quoted: it may be a part of a secret
                diagnostics.warn(merged.origin(path), f"provider={entry.provider}: ignoring an unknown key{hint}")


def resolve_kubernetes(merged: Merged, diagnostics: Diagnostics) -> None:
    """Validates the ``kubernetes`` block and derives its defaults. The processes of an agent may share their settings, so those without the
    local role accept them silently."""
    values, origin = merged.values, merged.origin("kubernetes.enabled")
    if text := values["kubernetes.stateful_set"]:
        found = re.fullmatch(r"[a-z0-9-]+/([a-z0-9-]+)", text)
        if found is None or not re.fullmatch(rf"{found[1]}-[0-9]{{1,9}}", values["node_name"]):
            problem = f"kubernetes.stateful_set: {shown(text)} must be NAMESPACE/NAME, and the node's name must be NAME-NUMBER"
            diagnostics.problem(merged.origin("kubernetes.stateful_set"), problem)
    if not values["kubernetes.enabled"]:
        return
    if values["leave_on_terminate"] is None:  # the pods outlive a restart of the agent, so their instances must too
        merged.derive("leave_on_terminate", False, origin)
    if "local" in values["roles"] and (file := kubeconfig_of({"kubeconfig": values["kubernetes.kubeconfig"]})):
        if not values["kubernetes.kubeconfig"]:
            merged.derive("kubernetes.kubeconfig", file, origin)
        try:
            require_extra("yaml", "k8s", "a kubeconfig")
        except ValueError as error:
            diagnostics.problem(origin, f"kubernetes.kubeconfig: {error}")


def check_external_checks(merged: Merged, diagnostics: Diagnostics) -> None:
    values = merged.values
    if values["external_checks.enabled"] and not values["external_checks.allow"]:
        problem = 'external_checks.allow is required: list the networks that the checks may connect to, such as ["10.20.0.0/16"]'
        diagnostics.problem(merged.origin("external_checks.enabled"), problem)
    if (group := values["external_checks.group"]) and not (_META_KEY.fullmatch(group) and len(group) <= LABEL_MAX):
        problem = f"external_checks.group: {shown(group)} must be at most {LABEL_MAX} letters, digits, - and _"
        diagnostics.problem(merged.origin("external_checks.group"), problem)


def check_agentless(merged: Merged, diagnostics: Diagnostics) -> None:
    source = merged.values["agentless.client_address"]
    if source and not _META_KEY.fullmatch(source):
        problem = f"agentless.client_address: {shown(source)} must be peer, or a header name such as X-Forwarded-For"
        diagnostics.problem(merged.origin("agentless.client_address"), problem)


def check_backups(merged: Merged, diagnostics: Diagnostics) -> None:
    """Validates the ``backup`` block. The processes of a server may share their settings, so those without the catalog accept them
    silently."""
    values, origin = merged.values, merged.origin("backup.to")
    if "backup.keep" in merged.given and "backup.keep_daily" not in merged.given:  # the disk may have room for only backup.keep backups
        merged.derive("backup.keep_daily", 0, merged.origin("backup.keep"))
    if not any(key.startswith("backup.") for key in merged.given):
        return
    if values["backup.seal_to"] not in ("", NOT_SEALED):
        try:
            public_key(values["backup.seal_to"])
        except ValueError as error:
            diagnostics.problem(merged.origin("backup.seal_to"), f'backup.seal_to: {error}, or "{NOT_SEALED}"')
    if not values["backup.to"]:
        if "backup.to" not in merged.given and (given := sorted({"backup.interval", "backup.keep", "backup.keep_daily"} & merged.given)):
            diagnostics.warn(merged.origin(given[0]), f"{given[0]} has no effect without backup.to: backups are disabled")
        return
    if not 1 <= values["backup.interval"] <= 366 * 86400:  # 0 is not raised to a minimum: that would soon delete all older backups
        diagnostics.problem(
            merged.origin("backup.interval"), 'backup.interval: must be between 1s and one year; to disable backups, set backup.to = ""'
        )
    try:
        if bucket_and_prefix(values["backup.to"]) and "catalog" in values["roles"]:
            require_extra("botocore", "aws", "S3")
    except ValueError as error:
        diagnostics.problem(origin, f"backup.to: {error}")  # the value is not quoted: a URL may have a secret
    if not values["server"] and "catalog" not in values["roles"]:
        diagnostics.ignore(origin, "backup.to has no effect on this node: only servers take backups")


def _check_first_election(merged: Merged, expected: int, diagnostics: Diagnostics) -> None:
    """Warns of a server that neither bootstraps nor joins a cluster automatically. This is known only if gossip runs in this process."""
    start_paths = ("bootstrap", "bootstrap_expect", "retry_join", "start_join")
    can_start = any(merged.values[path] for path in start_paths) or diagnostics.is_partial or set(start_paths) & diagnostics.bad_paths
    if "gossip" in merged.values["roles"] and not can_start:
        diagnostics.warn(merged.origin("server"), "a new server with these settings waits for rostra join: add -bootstrap-expect=N (the "
                         "number of servers) for the first servers of a cluster, or -retry-join=ADDRESS to join one")  # fmt: skip
    origin = merged.origin("bootstrap" if merged.values["bootstrap"] else "bootstrap_expect")
    if expected == 1:
        diagnostics.warn(
            origin, "this is the only server: if its disk is lost, the catalog is lost; three servers tolerate the loss of one"
        )
    elif expected and expected % 2 == 0:
        diagnostics.warn(origin, f"{expected} servers tolerate no more failures than {expected - 1}")


def has_room_for_sockets(directory: str) -> bool:
    """Whether the paths of the roles' sockets in this directory are short enough."""
    return len(f"{directory}{_LONGEST_SOCKET}".encode()) <= SOCKET_PATH_MAX


def resolve_data_dir(merged: Merged, role: str | None, diagnostics: Diagnostics, *, is_dev: bool) -> None:
    """Decides the data directory. With ``-dev`` there is none; otherwise all roles that store data need it."""
    values = merged.values
    if is_dev:
        if values["data_dir"]:
            diagnostics.ignore(merged.origin("data_dir"), "data_dir is ignored: -dev does not persist any data")
        merged.derive("data_dir", "", "-dev")
        return
    if values["servers"]:  # the directory of a replica has no sockets
        return
    if values["data_dir"] and (own := own_directory(values["data_dir"])) != values["data_dir"]:
        merged.derive("data_dir", own, merged.origins["data_dir"])
    if not has_room_for_sockets(values["data_dir"]):
        room = SOCKET_PATH_MAX - len(_LONGEST_SOCKET)
        diagnostics.problem(
            merged.origin("data_dir"), f"data_dir: the path is too long for the unix sockets in it: must be at most {room} bytes"
        )
    stateful = STATEFUL_ROLES & set(values["roles"])
    if values["data_dir"] or not stateful or "data_dir" in diagnostics.bad_paths or diagnostics.is_partial:
        return
    if is_on_etcd(merged):
        if len(stateful) > 1:
            diagnostics.warn(
                "-data-dir", "without a data directory, the node ID and the locally registered services and checks are lost on restart"
            )
    elif role is None:
        diagnostics.problem("-data-dir", "the agent requires a data directory: add -data-dir=DIR, or use -dev for development")
    elif role in SERVER_ROLES:
        diagnostics.problem("-data-dir", f"the {role} role requires a data directory: add -data-dir=DIR, or use -dev for development")
    elif values["grpc_addr"]:
        lost = "the node ID and the known members" if role == "gossip" else "the locally registered services and checks"
        diagnostics.warn("-data-dir", f"without a data directory, {lost} are lost on restart")


def resolve_watches(merged: Merged, diagnostics: Diagnostics) -> tuple[Plan, ...]:
    """Returns the watches of all sources. Messages number them from 1."""
    plans = []
    tables = [(one.origin, table) for one in diagnostics.values if one.key.path == "watches" for table in one.value]
    for number, (origin, table) in enumerate(tables, start=1):
        if isinstance(table, dict) and table.get("type") in MESH_WATCH_TYPES:
            diagnostics.warn(origin, f"watch {number} has no effect: type {table['type']} requires the service mesh")
            continue
        try:
            plans.append(read_plan(table))
        except ValueError as error:
            diagnostics.problem(origin, f"watch {number}: {error}")
    if plans and "local" not in merged.values["roles"] and not merged.values["full_gateway"]:
        diagnostics.warn(
            merged.origin("watches"), "watches have no effect in this process: they run in the process that has the node's local role"
        )
    return tuple(plans)
