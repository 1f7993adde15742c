"""``rostra rotate all``: locks out a compromised server, and replaces all secrets of the cluster.

The *inventory* is the servers' list of *holders*: all nodes, invitations, tokens and auth methods with access to secrets. The user confirms
which to keep, and ``rostra.cli.operations.rotation`` decides the steps. Besides servers and clients, the nodes include *replicas* (DNS or
gateway processes) and *links* (other clusters that read this one); both are marked ``Edge``, and have no gossip key. The inventory's
``Engine`` is set if the log is stored in etcd.

The ``Progress`` is saved in the secrets directory, so that an interrupted run can continue. Its ``kept`` maps each trusted holder to the
index of its record, so that a replaced record is not trusted. Its ``backup_key`` is the new public key: empty until it is changed, and None
if it is not to be changed. ``is_done`` means that only the files and the backup are left.
"""

import json
import os
import shlex
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import Final

from rostra.cli import exits
from rostra.cli.acl.objects import ANONYMOUS
from rostra.cli.commands import rotate, rotate_backup_key
from rostra.cli.commands.secrets_directory import EDGE_INVITE, SecretsDirectory
from rostra.cli.files import text_of, write_atomically
from rostra.cli.flags import Namespace, Parser, add_http_flags
from rostra.cli.http_api import NOT_FOUND, OK, Api, Refused, path_of
from rostra.cli.operations.rotation import NODES, Holder, Inventory, Progress, Step, key_of, plan, steps, unwanted
from rostra.cli.output import can_prompt, confirm, print_error, print_line, print_table
from rostra.errors import BadRequest, Conflict, RostraError

STATE_FILE: Final = "rotation.json"
RETRY_TIMEOUT_S: Final = 20.0
"""How long to retry a request that fails during an election. Removing the leader causes one."""
ETCD_STEPS: Final = """Revoke the etcd login first:
  1. Give the servers a new password, or a client certificate with another name, and run rostra reload on each.
  2. Revoke the old login. For a certificate, delete the user with its name; if etcd has no users, replace its client CA.
  3. Restart each etcd member, one at a time. Until then, a watch that the attacker has left open receives every new secret.
Then add -etcd-login-revoked"""


def run(arguments: Sequence[str]) -> int:
    options = _parse(arguments)
    # An explicit address prevents failover, which could send a token to the compromised server.
    options.http_addr = options.http_addr or os.environ.get("CONSUL_HTTP_ADDR", "")
    directory = SecretsDirectory(options)
    file, inventory = directory.path / STATE_FILE, _with_retries(directory.holders)
    earlier = _read_progress(file) if directory.has_token else None
    if earlier is None:
        directory.require_same_cluster(inventory["Fingerprints"])
    progress = plan(inventory, _names(options.stolen), _names(options.keep) if options.keep else None, earlier)
    if progress is earlier:
        print_line(f"Continuing an interrupted run. If a secret has leaked since, delete {file}, and run the command again.")
    elif (directory.path / "backup.key").exists():
        progress.backup_key = ""
    _require_trusted_server(directory.api, progress)
    if not progress.is_done:
        _confirm(options, progress, inventory, _outgoing_links(directory.api))
    with directory.locked():
        try:
            _rotate(directory, progress, inventory, file)
            directory.export()
            if progress.has_replicas or (directory.path / EDGE_INVITE).exists():
                directory.invite_replicas()
            is_saved = rotate.wait_for_backup(directory.api)
            outgoing = _outgoing_links(directory.api)  # the attacker may have added one since the plan
        except KeyboardInterrupt, RostraError:
            print_error("Not finished. Repeat the command to continue.")
            raise
        file.unlink()
    print_line(f"Done. Load the new token: . {shlex.quote(str((directory.path / 'admin.env').absolute()))}")
    _print_manual_steps(progress)
    if outgoing:
        print_line(
            f"  - The attacker has the keys of these links, and may have added or redirected them: {', '.join(outgoing)}. For each, run "
            "rostra link revoke and rostra link invite at its provider, then rostra link remove and rostra link add here."
        )
    if inventory["Engine"]:
        print_line("  - If an etcd member was not restarted after the old login was revoked: restart it, and repeat this command.")
    status = directory.api.get(rotate.PATH, "reading the state of the secrets", dict)
    if advice := rotate.skipped_advice(status["SkippedClients"]):
        print_line(f"  - {advice}")
    servers = status["Backups"]["Servers"]
    return exits.OK if is_saved or not any(each["Saves"] for each in servers) else exits.FAILED


def _parse(arguments: Sequence[str]) -> Namespace:
    parser = Parser(
        "rotate all",
        """
        Locks out a compromised server, or anyone who has cluster.json or a backup. It revokes all invitations, deletes all other tokens
        with acl:write or keyring:read, and removes the nodes that you do not keep. Then it changes the backup key, the management token,
        the CA and the gossip key, writes the new files into the directory DIR, and waits for a backup.

        Run it against the agent of a server that you keep. It shows its plan and prompts for confirmation. If it is interrupted, run it
        again. A client that does not update within about a minute is treated as offline, and is reported. It uses the token in
        DIR/admin.env, or a management token that you supply.
        """,
        arguments="DIR",
        arguments_max=1,
    )
    add_http_flags(parser)
    parser.values("stolen", "The compromised nodes to remove, separated by commas.", metavar="name")
    parser.values(
        "keep",
        "All your servers, clients, replicas and links (link-NAME), including offline ones, or @FILE. Every other node is removed.",
        metavar="names",
    )
    parser.values("keep-auth-method", "With -yes: keep this auth method, although its logins can read secrets.", metavar="name")
    parser.switch(
        "etcd-login-revoked", "Confirm that the old etcd credentials are revoked, and that each etcd member has been restarted since."
    )
    parser.switch("yes", "Skip the confirmation prompt. Requires -keep.")
    options = parser.parse(arguments)
    if options.yes and not options.keep:
        raise BadRequest("-yes requires -keep with all your nodes: an attacker may have joined under another name", field="keep")
    return options


def _names(values: Sequence[str]) -> set[str]:
    return {name.lower() for each in values for name in text_of(each, "names").replace(",", " ").split()}


def _read_progress(file: Path) -> Progress | None:
    try:
        return Progress(**json.loads(file.read_bytes()))
    except FileNotFoundError:
        return None
    except ValueError, TypeError:
        raise BadRequest(f"{file} is corrupt: delete it, and repeat the command") from None


def _require_trusted_server(api: Api, progress: Progress) -> None:
    name = api.get("/v1/agent/self", "reading the name of the agent", dict)["Config"]["NodeName"]
    if not progress.is_done and f"server {name.lower()}" not in progress.kept:
        raise BadRequest(
            f"Run this command against a server that you keep: the agent of {name} might pass the new token to the compromised machine"
        )


def _outgoing_links(api: Api) -> list[str]:
    """Returns the names of the links through which this cluster reads others (their *providers*). The servers hold their keys."""
    links = _with_retries(lambda: api.get("/v1/links", "listing the links", list))
    return [each["Name"] for each in links if each["Direction"] == "outbound"]


def _confirm(options: Namespace, progress: Progress, inventory: Inventory, outgoing: Sequence[str]) -> None:
    to_remove = unwanted(progress, inventory)
    to_keep = [each for each in inventory["Holders"] if progress.kept.get(key_of(each)) == each["Index"]]
    groups = (("keep", to_keep), ("remove", to_remove))
    rows = [(action, _kind(each), each["Name"], each["Details"]) for action, holders in groups for each in holders]
    rows += [("replace", "link", name, "manual step: its provider must revoke it and issue a new invitation") for name in outgoing]
    print_table([("Action", "Kind", "Name", "Details"), *rows])
    for name in sorted(_names(options.stolen) - {each["Name"].lower() for each in to_remove}):
        print_error(f"Warning: member {name} not found. Check that it has already been removed.")
    if readers := [each["Name"] for each in inventory["Holders"] if each.get("Link")]:
        print_error(
            f"Warning: other clusters read this one through {', '.join(readers)}. Each trusts the compromised CA until it has fetched the "
            "new one, and the rotation does not wait for that. "
            "If such a cluster is partitioned or its link is not kept, remove the link in that cluster, and add it again."
        )
    if progress.has_replicas:
        print_error(
            f"Warning: each replica that is not kept exits, and none can start until it has the new {EDGE_INVITE}, which is written at "
            "the end. DNS and the API are unavailable to their clients until then. To avoid that, keep the running replicas."
        )
    if not inventory["BackupKey"] and progress.backup_key is None:
        print_error(
            "Warning: backups are not sealed (not encrypted). "
            "First revoke the attacker's access to the backup destination, or the next backup exposes the new secrets."
        )
    if inventory["Engine"] and not options.etcd_login_revoked:
        raise Conflict(f"Nothing was changed. {ETCD_STEPS}")
    if inventory["Engine"]:
        print_error(
            "Warning: each etcd member must have been restarted after the old login was revoked, or an open watch receives the secrets."
        )
    if options.yes:
        named = _names(options.keep_auth_method)
        if method := next((each["Name"] for each in to_keep if each["Kind"] not in NODES and each["Name"].lower() not in named), None):
            raise Conflict(
                f"Nothing was changed. Logins through the auth method {method} can read secrets: "
                f"delete it, or add -keep-auth-method {method}"
            )
    elif not can_prompt():
        raise BadRequest("Nothing was changed. Without a terminal, list all your nodes with -keep, and add -yes")
    elif not confirm('Do you trust everything that is marked "keep"?'):
        raise Conflict("Nothing was changed. Specify each compromised or unknown node with -stolen")


def _kind(holder: Holder) -> str:
    if holder.get("Link"):
        return "link"
    return "replica" if holder["Kind"] in NODES and holder.get("Edge") else str(holder["Kind"])


def _rotate(directory: SecretsDirectory, progress: Progress, inventory: Inventory, file: Path) -> None:
    remaining = steps(progress, inventory)
    step = next(remaining, None)
    while True:
        write_atomically(file, json.dumps(asdict(progress)).encode())
        if step is None:
            return
        print_line(step.value)
        _perform_step(step, directory, progress, inventory)
        inventory = _with_retries(directory.holders)
        try:
            step = remaining.send(inventory)
        except StopIteration:
            step = None


def _perform_step(step: Step, directory: SecretsDirectory, progress: Progress, inventory: Inventory) -> None:
    api = directory.api
    match step:
        case Step.REMOVE:
            for holder in unwanted(progress, inventory):
                _with_retries(partial(_remove, api, holder))
                print_line(f"Removed: {_kind(holder)} {holder['Name']}")
                if holder["Kind"] in NODES and not holder.get("Edge"):
                    progress.removed.append(holder["Name"])
        case Step.BACKUP_KEY:
            try:
                progress.backup_key = rotate_backup_key.change_backup_key(api, directory.path / "backup.key")
            except Conflict as error:
                print_error(f"Warning: the backup key was not changed. {error}")
                progress.backup_key = None
        case Step.TOKEN:
            directory.replace_token()
        case Step.AUTHORITY:
            rotate.wait_for_rotation(api, "authority")  # the attacker may know the key of a rotation that is in progress
            rotate.rotate_secret(api, "authority")
        case Step.GOSSIP_KEY:
            rotate.rotate_secret(api, "gossip-key")
            for name in progress.removed:
                # Marks the node as left again. If it is still running, it refuted the server's own force-leave. It cannot refute this one,
                # because it lacks the new gossip key.
                with suppress(RostraError):
                    api.put(path_of("agent", "force-leave", name), "marking the member as left")


def _remove(api: Api, holder: Holder) -> None:
    """Deletes a node, auth method or token. A holder of the kind ``rights`` is a built-in token, which cannot be deleted. It is reset to
    its original permissions."""
    kind, name = holder["Kind"], holder["Name"]
    doing = f"removing the {kind} {name}"
    if kind != "rights":
        what = "node" if kind in NODES else "auth-method" if kind == "auth method" else "token"
        api.request("DELETE", path_of("acl", what, name), doing, accepted=(OK, NOT_FOUND))
        return
    token = api.get(path_of("acl", "token", name), doing, dict)
    plain = {field: token[field] for field in ("AccessorID", "Description", "Local", "NodeIdentities") if field in token}
    templates = [] if name == ANONYMOUS else [{"TemplateName": "builtin/dns"}]
    api.put(path_of("acl", "token", name), doing, body={**plain, "TemplatedPolicies": templates})


def _with_retries[T](request: Callable[[], T]) -> T:
    """Retries a request while the servers elect a leader. A new leader also refuses a removal until it has heard from the other voters."""
    until = time.monotonic() + RETRY_TIMEOUT_S
    while True:
        try:
            return request()
        except Refused as error:
            if not (error.code in (429, 500, 503, 504) or "no quorum" in error.reason) or time.monotonic() > until:
                raise
        time.sleep(rotate.POLL_INTERVAL_S)


def _print_manual_steps(progress: Progress) -> None:
    key = "Store backup.key away from the servers, including the previous keys in it. " if progress.backup_key else ""
    print_line(
        f"""\
Remaining manual steps:
  - Replace the copies of cluster.json, invite, authority.pem and admin.env. {key}
  - Replace all other tokens (rostra acl token list), and the secrets in keys and auth methods: they are compromised.
  - Recreate the deleted tokens for the users and applications that need them.
  - The attacker can modify a node with its token. To replace the token, remove the node and admit it again.
  - Replace the S3 credentials, if the servers have any.
  - Replace each removed server with a new one that uses the new cluster.json.""".replace(" \n", "\n")
    )
