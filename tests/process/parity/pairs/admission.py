"""Invitations, admitted nodes, secrets and links. They need a secure cluster."""

import base64
from typing import Any, Final

from ..json_form import to_json, word
from ..twins import NODE
from ..wire import Http, Reply
from .pair import Pair, body_as

SECRETS: Final = "/v1/operator/secrets"


def _invite(r: Any) -> Http:
    ttl = "never" if r.never_expires else f"{r.ttl_ns}ns" if r.ttl_ns else ""
    return Http(
        "PUT /v1/acl/invitation",
        body={
            "Server": r.for_servers,
            "Edge": r.for_edges,
            "Uses": r.max_uses,
            "TTL": ttl,
            "Policies": [to_json(each) for each in r.policies],
        },
    )


def _invitation(r: Any, reply: Reply) -> dict[str, Any]:
    body = reply.body
    return {
        "token": {**body, "accessor_id": body["ID"], "policies": [], "invitation": {**body, "link": body["Link"] or ""}},
        "text": body["Invitation"],
    }


def _status(r: Any, reply: Reply) -> dict[str, Any]:
    body, backups = reply.body, reply.body["Backups"]
    return {"status": {"epoch": body["Epoch"], "dates": body["Dates"], "backup_key": backups["Key"], "saving_servers": backups["Servers"]}}


def _change_key(r: Any) -> Http | None:
    verb = {"install": "POST", "use": "PUT", "remove": "DELETE"}.get(word(r, "action"))
    return Http(f"{verb} /v1/operator/keyring", body={"Key": base64.b64encode(r.key).decode()}) if verb else None


PAIRS: Final = [
    Pair(
        "AclService/CreateInvitation",
        _invite,
        shape=_invitation,
        effects=["/v1/acl/invitations"],
        unshown=[f"AclToken.{name}" for name in ("description", "local", "create_index", "modify_index")],
    ),
    Pair("AclService/ListAdmittedNodes", lambda r: Http("GET /v1/acl/nodes", query={"edge": r.only_edges}), shape=body_as("nodes")),
    Pair(
        "AclService/SetNodePolicies",
        lambda r: Http("PUT /v1/acl/node/", r.name, body={"Policies": [to_json(each) for each in r.policies]}),
        lambda t: {"name": NODE, "policies": [{"name": "web"}]},
        body_as("node"),
        unshown=["AdmittedNode.is_server", "AdmittedNode.state"],  # unsteady on a new server; the effect includes them
        effects=["/v1/acl/nodes"],
    ),
    Pair(
        "AclService/RemoveAdmittedNode",
        lambda r: Http("DELETE /v1/acl/node/", r.name, {"revoke-invitation": r.revoke_invitation}),
        lambda t: {"name": "guest"},
        effects=["/v1/acl/nodes"],
    ),
    Pair(
        "LinkService/InviteLink",
        lambda r: Http("PUT /v1/links/inbound/", r.name, body=to_json(r, "name")),
        lambda t: {"name": f"l{t.random.randrange(100)}", "policies": ["web"]},
        effects=["/v1/links"],
    ),
    Pair("LinkService/RevokeLink", lambda r: Http("DELETE /v1/links/inbound/", r.name), lambda t: {"name": "web"}, effects=["/v1/links"]),
    Pair(
        "LinkService/AddLink",
        lambda r: Http("PUT /v1/links/outbound", body=to_json(r)),
        shape=body_as("link"),
        effects=[],
        is_scripted=True,
    ),
    Pair(
        "LinkService/RemoveLink", lambda r: Http("DELETE /v1/links/outbound/", r.name), lambda t: {"name": "other"}, effects=["/v1/links"]
    ),
    Pair("LinkService/ListLinks", lambda r: Http("GET /v1/links"), shape=body_as("links")),
    Pair("SecretsService/GetSecrets", lambda r: Http(f"GET {SECRETS}"), shape=_status, fixed=["RequestHeader.datacenter"]),
    Pair("SecretsService/ListSecretHolders", lambda r: Http(f"GET {SECRETS}/holders"), fixed=["RequestHeader.datacenter"]),
    Pair(
        "SecretsService/ExportSecrets",
        lambda r: Http(f"PUT {SECRETS}/export"),
        effects=["/v1/acl/invitations"],
        fixed=["RequestHeader.datacenter"],
    ),
    Pair(
        "SecretsService/ChangeGossipKey",
        _change_key,
        lambda t: {"action": t.pick(1, 3), "key": bytes(range(32))},
        effects=[],
        fixed=["RequestHeader.datacenter"],
    ),
    Pair(
        "SecretsService/ChangeBackupKey",
        lambda r: Http(f"PUT {SECRETS}/backup-key", body=to_json(r)),
        lambda t: {"key": "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"},
        _status,
        effects=[],
        fixed=["RequestHeader.datacenter"],
        unshown=["SecretsStatus.saving_servers"],
    ),
    Pair(
        "SecretsService/BeginSecretChange",
        lambda r: Http(f"PUT {SECRETS}/", word(r, "kind")),
        shape=_status,
        effects=[],
        is_scripted=True,
        unshown=["SecretsStatus.saving_servers", "SecretsStatus.dates"],
    ),
    Pair("SecretsService/ReplaceManagementSecret", lambda r: Http(f"PUT {SECRETS}/token", body=to_json(r)), effects=[], is_scripted=True),
]
