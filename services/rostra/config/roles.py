"""Decides which roles a process runs, and the addresses of the roles that they depend on, their *upstreams*
(docs/guides/operate/processes.md).

``Merged`` holds the merged settings by path: ``given`` has the paths that a file, variable or flag has set, and ``derive`` sets a computed
value. ``Diagnostics`` collects warnings, and *problems*, which prevent the start. Its ``bad_paths`` are the settings already reported as
invalid. ``role`` is the role of a single-role process (``rostra ROLE``), or None for the agent. A *replica* runs only dns or the gateway,
belongs to no node, and connects to the servers in ``-servers``.
"""

from collections.abc import Mapping

from rostra.config.merged import Merged
from rostra.config.raw_values import Diagnostics
from rostra.config.values import ALL_ROLES

NEEDS: Mapping[str, tuple[str, ...]] = {
    "gossip": (),
    "consensus": ("gossip",),
    "catalog": ("consensus", "gossip"),
    "dns": ("catalog",),
    "gateway": ("catalog", "gossip"),
    "local": ("catalog", "gossip"),
}
"""The roles that each role requires. A gateway that belongs to no node requires only a catalog."""

WANTS: Mapping[str, tuple[str, ...]] = {"dns": ("gossip",), "consensus": ("catalog",), "local": ("consensus",), "gateway": ("local",)}
"""Roles that a role uses if they are available. dns gets the node identity from gossip; on a host without gossip, the configuration
has it. consensus forwards client agents from its port 8300 to the catalog. local uses consensus so that a server can leave Raft.
The gateway passes services and checks to local."""

CLIENT_ROLES = ("gossip", "dns", "gateway", "local")
SERVER_ROLES = frozenset({"consensus", "catalog"})
STATEFUL_ROLES = frozenset({"gossip", "consensus", "local"})
"""Roles that store data in the data directory."""
WITHOUT_LISTENER = frozenset({"gateway", "dns"})
"""Roles without a listener for other roles, because no other role calls them."""

SOCKET = "unix:{data_dir}/{role}.sock"


def resolve_roles(merged: Merged, role: str | None, diagnostics: Diagnostics) -> None:
    """Decides ``roles`` and, for a role that only servers have, ``server``. Must run first, because other rules depend on both."""
    if role is not None:
        if "roles" in merged.given:
            hint = ". To run the local role in the gateway, use -full-gateway" if role == "gateway" else ""
            diagnostics.problem(
                merged.origin("roles"), f"this process runs only the {role} role; -roles is only valid for rostra agent{hint}"
            )
        merged.derive("roles", (role,), f"rostra {role}")
        if role in SERVER_ROLES:
            merged.derive("server", True, f"rostra {role}")
        return
    if "roles" not in merged.given:
        is_server = bool(merged.values["server"])
        merged.derive("roles", ALL_ROLES if is_server else CLIENT_ROLES, merged.origins["server"] if is_server else "client default")
    elif "consensus" in merged.values["roles"] and not merged.values["server"]:
        diagnostics.problem(merged.origin("roles"), "the consensus role runs only on servers: add -server")


def resolve_upstreams(merged: Merged, role: str | None, directory: str, diagnostics: Diagnostics, *, is_dev: bool) -> bool:
    """Decides the address of every upstream: the configured one, or a socket in ``directory``. Returns whether the catalogs are discovered
    through gossip instead.

    A process with a single role needs no ``-server``, so it learns only from gossip that its node is a client (``Wiring.use_servers``).
    """
    if merged.values["servers"] or "servers" in diagnostics.bad_paths:
        return True
    own_roles = set(merged.values["roles"])
    for upstream in ("gossip", "consensus", "catalog", "local"):
        path = f"upstreams.{upstream}"
        if upstream in own_roles and merged.values[path]:
            diagnostics.problem(merged.origin(path), f"the {upstream} role runs in this process: change -roles, or remove this setting")
    needed: dict[str, str] = {}
    for name in merged.values["roles"]:
        for upstream in NEEDS[name]:
            if upstream not in own_roles:
                needed.setdefault(upstream, name)
    if WITHOUT_LISTENER.issuperset(own_roles) and not (directory or merged.values["upstreams.gossip"] or merged.values["upstreams.local"]):
        if not merged.values["upstreams.catalog"] and not {"upstreams.catalog", "data_dir"} & diagnostics.bad_paths:
            problem = _missing_upstream_message(needed["catalog"], "catalog", is_dev=is_dev)
            diagnostics.problem("-catalog", problem if is_dev else f"{problem}; or run a replica with -servers")
        return False
    _resolve_wants(merged, own_roles, directory)
    is_client_agent = role is None and not merged.values["server"]
    by_gossip = is_client_agent and "catalog" in needed and not merged.values["upstreams.catalog"]
    by_gossip = by_gossip and ("gossip" in own_roles or "gossip" in needed or bool(merged.values["upstreams.gossip"]))
    for upstream, name in needed.items():
        path = f"upstreams.{upstream}"
        if merged.values[path] or path in diagnostics.bad_paths or (by_gossip and upstream == "catalog"):
            continue
        if directory:
            merged.derive(path, (SOCKET.format(data_dir=directory.rstrip("/") or "/", role=upstream),), merged.origins["data_dir"])
        elif "data_dir" not in diagnostics.bad_paths:
            diagnostics.problem(f"-{upstream}", _missing_upstream_message(name, upstream, is_dev=is_dev))
    return by_gossip


def _missing_upstream_message(role: str, upstream: str, *, is_dev: bool) -> str:
    advice = f"specify its address with -{upstream}"
    if not is_dev:  # -dev ignores -data-dir
        advice += ", or the directory of its socket with -data-dir"
    return f"the {role} role requires {upstream}, which does not run in this process: {advice}"


def _resolve_wants(merged: Merged, own_roles: set[str], directory: str) -> None:
    wanted = {upstream for name in merged.values["roles"] for upstream in WANTS.get(name, ())}
    for upstream in wanted - own_roles:
        if directory and not merged.values[f"upstreams.{upstream}"]:
            socket = SOCKET.format(data_dir=directory.rstrip("/") or "/", role=upstream)
            merged.derive(f"upstreams.{upstream}", (socket,), merged.origins["data_dir"])


def check_listeners(merged: Merged, role: str | None, diagnostics: Diagnostics, *, is_dev: bool) -> None:
    """Reports a single role that other roles cannot reach, and ``-observer`` in a process without a catalog. An observer is a catalog that
    only follows the log."""
    if merged.values["observer"] and "catalog" not in merged.values["roles"]:
        diagnostics.problem(merged.origin("observer"), "only the catalog role can be an observer")
    if role is None or role in WITHOUT_LISTENER or is_dev or merged.values["data_dir"]:
        return
    if not merged.values["grpc_addr"] and not {"data_dir", "grpc_addr"} & diagnostics.bad_paths:
        advice = "add -data-dir for a socket in that directory, or -grpc-addr for TCP"
        diagnostics.problem("-data-dir", f"the {role} role has no address to listen on: {advice}")
