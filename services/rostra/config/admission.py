"""Derives the configuration of a node that gets its certificate from the cluster (*admission*): with ``-init``, ``-init-from``, ``-invite``
or ``auto_encrypt`` (docs/design/admission.md).

``-init`` creates a secure cluster. ``-init-from`` starts a server from a backup, or from ``cluster.json``, the file with the cluster's
secrets that ``rostra init`` writes. ``-invite`` joins with an *invitation*: a join token that also names the servers and the CA
("authority").

These rules run before all others, and set the TLS and ACL values that a configuration file would otherwise set. Once a node is admitted,
the *credentials* (its stored identity) in its data directory apply with or without those flags, so a restart never falls back to plaintext.

``Merged`` holds the merged settings by path: ``given`` has the paths that a file, variable or flag has set, and ``derive`` sets a computed
value. ``Diagnostics`` collects warnings, and *problems*, which prevent the start.
"""

import os
import re
from collections.abc import Mapping, Sequence
from ipaddress import ip_address
from pathlib import Path
from typing import Final, NamedTuple

from rostra.common.admission.cluster_file import MAX_BYTES, ClusterFile, FirstTokens, read_cluster_file
from rostra.common.admission.directory import AdmissionDirectory, NodeCredentials
from rostra.common.admission.invitation import Invite, read_invitation
from rostra.common.files.shared_directory import own_directory
from rostra.common.model.admission import MAX_FORMER
from rostra.common.model.first_index import BackupPoint
from rostra.common.text.text_files import decode
from rostra.config.key import Value
from rostra.config.merged import Merged
from rostra.config.raw_values import Diagnostics
from rostra.config.values import shown
from rostra.errors import BadRequest, ConfigError, RostraError
lazy from rostra.common.backup.archive import GZIP_MAGIC, is_sealed

ORIGIN: Final = "admission"
INTERNAL_TLS: Final = "tls.internal_rpc"
UNSET_IF_EMPTY: Final = ("acl.default_policy", "acl.tokens.agent")
"""The settings for which an empty value counts as not set. For the other defaults of an admitted node, an empty value is deliberate: no
backups, or the default token for DNS."""
HOST_NAME: Final = re.compile(r"(\*\.)?[a-z0-9_-]+(\.[a-z0-9_-]+)*\.?")
"""A DNS name for a certificate, in lower case."""
PIPE_IS_FOR_BACKUP: Final = "only a backup can be read from a pipe. The agent reads cluster.json more than once, so save it as a file"
NO_INIT_ON_ETCD: Final = "init is not supported with the etcd backend: run rostra init, and start every server with -init-from cluster.json"


class AdmissionResult(NamedTuple):
    """The result of the admission rules. ``extra`` has derived values by their path in ``Settings``.

    ``expected_voters`` is the number of servers that the first election waits for, or None if the node does not use admission.
    """

    extra: Mapping[str, Value] = {}
    expected_voters: int | None = None
    credentials: NodeCredentials | None = None
    ports: tuple[str, ...] = ()
    """The admission ports that the invitation or ``cluster.json`` names."""


def resolve_admission(merged: Merged, diagnostics: Diagnostics, *, is_dev: bool) -> AdmissionResult:
    """Derives the settings that follow from ``-init``, from an invitation, or from an earlier admission."""
    values = merged.values
    requested = [path for path in ("init" if values["init"] else "init_from", "invite", "invite_file") if values[path]]
    if len(requested) > 1:
        diagnostics.problem(merged.origin(requested[1]), f"{requested[1]} conflicts with {requested[0]}: remove one of them")
    for name in values["certificate_names"]:
        if not (name.isascii() and HOST_NAME.fullmatch(name.lower())):
            diagnostics.problem(merged.origin("certificate_names"), f"certificate_names: {shown(name)} is not a valid DNS name")
    if is_dev or not values["data_dir"]:
        for path in (*requested, *(("auto_encrypt.tls",) if values["auto_encrypt.tls"] else ())):
            diagnostics.problem(
                merged.origin(path), f"{path} stores a certificate in the data directory: add -data-dir, and do not use -dev"
            )
            diagnostics.bad_paths.add(path)
        return AdmissionResult()
    directory = AdmissionDirectory(own_directory(values["data_dir"]))
    try:
        credentials = directory.read_credentials()
    except RostraError as error:
        diagnostics.problem(merged.origin("data_dir"), str(error))
        # the later rules would treat the node as not secure, and report misleading problems
        raise ConfigError(diagnostics.problems) from None
    if credentials is None and not requested:
        return _auto_encrypt(merged, directory, diagnostics)
    invite = _invitation(merged, credentials, directory, diagnostics)
    file = _cluster_file(merged, credentials, directory, diagnostics)
    if file is not None:
        invite = file.invite(for_servers=True)
    if credentials is None and values["init"] and not values["server"]:
        diagnostics.problem(merged.origin("init"), "init is only valid on the first server: add -server")
    on_etcd = values["consensus_engine"] == "etcd"
    if credentials is None and on_etcd and values["init"] and not values["init_from"]:
        diagnostics.problem(merged.origin("init"), NO_INIT_ON_ETCD)
    fixed = _fixed_settings(credentials, invite, directory)
    if on_etcd:
        del fixed["bootstrap"], fixed["bootstrap_expect"]  # with etcd, there is no first election to wait for
    # A server that starts from ``cluster.json``, now or at its admission (which gave it ``first_tokens``), waits for the others. So
    # ``bootstrap_expect`` stays configurable.
    elif (requested[:1] == ["init_from"] and not values["init"]) or (credentials is not None and credentials.first_tokens.management):
        del fixed["bootstrap_expect"]
    for path, value in fixed.items():
        _enforce(merged, path, value, diagnostics)
    for path, value in _admitted_defaults(credentials, directory, is_server=values["server"]).items():
        if path not in merged.given or (path in UNSET_IF_EMPTY and not values[path]):
            _set_as_given(merged, path, value)
    if values["primary_datacenter"].lower() not in ("", values["datacenter"].lower()):
        diagnostics.problem(
            merged.origin("primary_datacenter"), "a secure cluster supports only one datacenter; connect others with rostra link"
        )
    extra: dict[str, Value] = {"admission.is_on": True, f"{INTERNAL_TLS}.renews_itself": True}
    ports = invite.addresses if invite is not None else ()
    if credentials is None:
        has_addresses = values["retry_join"] or values["start_join"] or values["servers"]
        if invite is not None and not (invite.addresses or has_addresses or values["bootstrap_expect"] == 1):
            diagnostics.problem(
                merged.origin(requested[0]),
                "rostra init was run without -servers: add -retry-join=ADDRESS with the addresses of the servers",
            )
        return AdmissionResult(
            extra | {"admission.cluster_file": file}, expected_voters=1 if values["init"] else values["bootstrap_expect"], ports=ports
        )
    extra["join.retry_join"] = (*credentials.servers, *(_hosts_to_join(invite) if invite is not None else ()))
    if invite is not None and not credentials.knows(invite.fingerprint):
        extra["admission.unknown_authority"] = invite.fingerprint
    # This node has bootstrapped the cluster alone.
    if credentials.is_first:
        extra["admission.backup"] = BackupPoint(credentials.backup_index, credentials.backup_time_s, not credentials.backup_never_locked)
        return AdmissionResult(
            extra | {"admission.first_tokens": FirstTokens(directory.admin_token())},
            expected_voters=int(not credentials.servers),
            credentials=credentials,
        )
    expected_voters = values["bootstrap_expect"] if credentials.first_tokens.management else 0
    return AdmissionResult(
        extra | {"admission.first_tokens": credentials.first_tokens}, expected_voters=expected_voters, credentials=credentials, ports=ports
    )


def _hosts_to_join(invite: Invite) -> list[str]:
    """Returns the hosts from ``rostra init -servers``. An invitation that expires yields no hosts. The hosts' names still resolve to the
    cluster after all servers have new addresses."""
    return [] if invite.expires_s else [address.rpartition(":")[0] for address in invite.addresses]


def _fixed_settings(credentials: NodeCredentials | None, invite: Invite | None, directory: AdmissionDirectory) -> dict[str, Value]:
    """Returns the settings of an admitted node that no source may change."""
    fixed: dict[str, Value] = {
        f"{INTERNAL_TLS}.ca_file": str(directory.authority),
        f"{INTERNAL_TLS}.ca_path": "",
        f"{INTERNAL_TLS}.cert_file": str(directory.certificate),
        f"{INTERNAL_TLS}.key_file": str(directory.key),
        f"{INTERNAL_TLS}.verify_incoming": True,
        f"{INTERNAL_TLS}.verify_server_hostname": True,
        "acl.enabled": True,
        "encrypt": "",
        "disable_keyring_file": False,
        "bootstrap": False,
        "bootstrap_expect": 0,
    }
    if credentials is not None:
        return fixed | {
            "server": credentials.is_server,
            "node_name": credentials.node,
            "datacenter": credentials.datacenter,
            "domain": credentials.domain,
        }
    if invite is not None:
        return fixed | {"server": invite.for_servers, "datacenter": invite.datacenter, "domain": invite.domain}
    return fixed


def _admitted_defaults(credentials: NodeCredentials | None, directory: AdmissionDirectory, *, is_server: bool) -> dict[str, Value]:
    """Returns the defaults of an admitted node."""
    implied: dict[str, Value] = {"acl.default_policy": "deny", "datacenter": "dc1"}  # a secure cluster has never allowed by default
    if is_server:
        implied["backup.to"] = str(directory.data / "backups")
    if credentials is not None:
        implied |= {"acl.tokens.agent": credentials.token, "acl.tokens.dns": credentials.token}
    return implied


def _invitation(
    merged: Merged, credentials: NodeCredentials | None, directory: AdmissionDirectory, diagnostics: Diagnostics
) -> Invite | None:
    """Reads the invitation. An admitted node needs none, so it only rejects one that is certainly from another cluster."""
    path = "invite" if merged.values["invite"] else "invite_file"
    if not (text := merged.values[path]):
        return None
    try:
        if path == "invite_file":
            text = _text_of(Path(text))
        invite = read_invitation(text)
    except (OSError, RostraError) as error:
        if credentials is None:
            problem = f"{error.filename}: {error.strerror}" if isinstance(error, OSError) else str(error)
            if isinstance(error, IsADirectoryError) and os.path.isfile(file := os.path.join(text, "invite")):
                problem += f": use -invite-file {file}"
            diagnostics.problem(merged.origin(path), problem)
        return None
    if credentials is None and invite.for_servers and merged.values["servers"]:
        diagnostics.problem(merged.origin(path), "this invitation is for servers: run rostra invite -edge to create one for replicas")
        return None
    if credentials is None:
        merged.derive("invite", text, merged.origins[path])
    elif _is_of_other_cluster(credentials, invite):
        diagnostics.problem(
            merged.origin(path), f"the invitation and {directory.data} belong to different clusters: use an empty data directory"
        )
    return invite


def _cluster_file(
    merged: Merged, credentials: NodeCredentials | None, directory: AdmissionDirectory, diagnostics: Diagnostics
) -> ClusterFile | None:
    """Reads the ``cluster.json`` that ``init_from`` names, or returns None if it names a backup.

    A backup implies ``init``. For a ``cluster.json``, ``init_from`` is cleared, so that afterwards it can only name a backup. An admitted
    node needs no file, so it only rejects one that is certainly from another cluster.
    """
    path, origin = merged.values["init_from"], merged.origin("init_from")
    if not path:
        return None
    if credentials is None and "server" not in merged.given:
        _set_as_given(merged, "server", True, merged.origins["init_from"])
    try:
        if (data := _read_unless_backup(path)) is None:
            merged.derive("init", True, merged.origins["init_from"])
            if (mistake := why_no_cluster_file(path)) and merged.values["bootstrap_expect"]:
                diagnostics.problem(origin, f"{path}: {mistake}. To start from a backup, remove bootstrap_expect")
                merged.derive("bootstrap_expect", 0, ORIGIN)  # one message is enough
            return None
        file = read_cluster_file(data)
    except (OSError, RostraError) as error:
        if credentials is None:
            diagnostics.problem(origin, f"{path}: {error.strerror if isinstance(error, OSError) else error}")
        return None
    if merged.values["init"]:
        diagnostics.problem(merged.origin("init"), f"remove init: with {path}, start all servers the same way, with -bootstrap-expect")
    elif credentials is not None and _is_of_other_cluster(credentials, file.invite(for_servers=True), file.cluster_secrets.fingerprints):
        diagnostics.problem(
            origin, f"{path} and {directory.data} belong to different clusters: use this cluster's file, or an empty data directory"
        )
    elif credentials is not None and not credentials.is_server:
        diagnostics.problem(origin, f"{directory.data} is the data directory of a client: use an empty directory for a server")
    merged.derive("init_from", "", merged.origins["init_from"])
    return file


def _is_of_other_cluster(credentials: NodeCredentials, invite: Invite, authorities: Sequence[bytes] = ()) -> bool:
    """Whether an invitation or ``cluster.json`` is certainly from another cluster than the node's credentials.

    An unknown CA proves nothing, because it may have been created while the node was off. But two complete lists of a cluster's CAs always
    share the first one, and a list with at most ``MAX_FORMER`` entries has dropped none. ``authorities`` are the CA fingerprints in
    ``cluster.json``.
    """
    if credentials.knows(invite.fingerprint) or any(map(credentials.knows, authorities)):
        return False
    if any(_normalized(path, getattr(invite, path)) != _normalized(path, getattr(credentials, path)) for path in ("datacenter", "domain")):
        return True
    return all(0 < len(each) <= MAX_FORMER for each in (authorities, credentials.authorities))


def why_no_cluster_file(path: str) -> str:
    """Returns advice if a path is treated as a backup although it may be meant as ``cluster.json``, or else an empty string."""
    if os.path.isfile(file := os.path.join(path, "cluster.json")):
        return f"a directory is treated as a backup location. To start from the secrets created by rostra init, use -init-from {file}"
    return PIPE_IS_FOR_BACKUP if is_pipe(path) else ""


def is_pipe(path: str) -> bool:
    """Whether the path can be read only once, like ``/dev/stdin``."""
    return os.path.exists(path) and not os.path.isfile(path) and not os.path.isdir(path)


def _read_unless_backup(path: str) -> bytes | None:
    """Returns the content of the file, or None if the path is a backup. A bucket, a directory and a pipe always count as a backup."""
    if "://" in path or (os.path.exists(path) and not os.path.isfile(path)):
        return None
    with open(path, "rb") as file:
        data = file.read(MAX_BYTES)
    return None if data.startswith(GZIP_MAGIC) or is_sealed(data) else data


def _text_of(path: Path) -> str:
    with path.open("rb") as file:
        try:
            return decode(file.read(65536))
        except ValueError as error:
            raise BadRequest(f"invalid invitation: {path} is {error}") from None


def _enforce(merged: Merged, path: str, value: Value, diagnostics: Diagnostics) -> None:
    """Sets a fixed value, and reports a problem if a source has set another one."""
    if path in merged.given and _normalized(path, merged.values[path]) != _normalized(path, value):
        fixed = shown(value) if value or value is False else "set by the agent"
        problem = f"remove {path}: in a secure cluster (-init, -init-from or -invite) it is {fixed}"
        if path == "bootstrap_expect":
            problem = f"remove {path}: {_why_no_bootstrap_expect(merged)}. Only servers that start with -init-from cluster.json use it"
        if path == "server" and (merged.values["invite"] or merged.values["invite_file"]):
            problem = f"this invitation is for a {'server' if value else 'client'}: rostra invite -server creates server invitations"
        diagnostics.problem(merged.origin(path), problem)
    _set_as_given(merged, path, value)


def _why_no_bootstrap_expect(merged: Merged) -> str:
    if merged.values["init_from"]:
        return "-init-from names a backup, from which this server starts the cluster alone"
    if merged.values["init"]:
        return "with -init, this server starts the cluster alone"
    if merged.values["invite"] or merged.values["invite_file"]:
        return "with an invitation, this node joins a cluster that exists"
    return "this node already belongs to a secure cluster"


def _normalized(path: str, value: Value) -> Value:
    return value.lower().removesuffix(".") if path in ("datacenter", "domain") else value


def _set_as_given(merged: Merged, path: str, value: Value, origin: str = ORIGIN) -> None:
    merged.derive(path, value, origin)
    merged.given.add(path)


def _auto_encrypt(merged: Merged, directory: AdmissionDirectory, diagnostics: Diagnostics) -> AdmissionResult:
    """Applies ``auto_encrypt``, with which a client agent gets its certificate from a server."""
    values = merged.values
    if not values["auto_encrypt.tls"]:
        return AdmissionResult()
    if values["server"]:
        diagnostics.problem(
            merged.origin("auto_encrypt.tls"), "auto_encrypt.tls is only valid on clients: on a server, use allow_tls and a certificate"
        )
        return AdmissionResult()
    for text in values["auto_encrypt.ip_san"]:
        try:
            ip_address(text)
        except ValueError:
            diagnostics.problem(merged.origin("auto_encrypt.ip_san"), f"auto_encrypt.ip_san: {shown(text)} is not an IP address")
    _set_as_given(merged, f"{INTERNAL_TLS}.cert_file", str(directory.certificate), merged.origins["auto_encrypt.tls"])
    _set_as_given(merged, f"{INTERNAL_TLS}.key_file", str(directory.key), merged.origins["auto_encrypt.tls"])
    return AdmissionResult({f"{INTERNAL_TLS}.renews_itself": True})


def resolve_credential_lifetime(merged: Merged, diagnostics: Diagnostics) -> None:
    """Ensures that ``credential_lifetime`` is at least twice ``certificate_lifetime``. A node renews its certificate after half of its
    lifetime, and the node's credential must outlast that."""
    path, least_s = "credential_lifetime", 2 * merged.values["certificate_lifetime"]
    if merged.values[path] >= least_s:
        return
    if path in merged.given:
        diagnostics.problem(merged.origin(path), f"{path} must be at least twice certificate_lifetime")
    else:
        merged.derive(path, least_s, ORIGIN)


def resolve_issuing(merged: Merged, admitted: AdmissionResult, diagnostics: Diagnostics) -> dict[str, Value]:
    """Decides whether this node issues certificates. Must run after ``resolve_tls``."""
    values, path = merged.values, "auto_encrypt.allow_tls"
    if admitted.expected_voters is not None:
        return {"admission.issues": values["server"]}
    if not values[path]:
        return {}
    if not (values["server"] and values[f"{INTERNAL_TLS}.cert_file"] and values["data_dir"]):
        diagnostics.ignore(merged.origin(path), f"{path} has no effect: it requires a server with a data directory and a certificate")
        return {}
    if not values["acl.enabled"]:
        diagnostics.warn(
            merged.origin(path), "access control is disabled, so anyone who can connect to ports.admission can obtain a certificate"
        )
    return {"admission.issues": True, f"{INTERNAL_TLS}.client_authorities": str(AdmissionDirectory(values["data_dir"]).client_authorities)}
