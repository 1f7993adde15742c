"""What the description of an invitation says: whether it belongs to the files of ``rostra init``, and which CA its text names. Pure."""

from __future__ import annotations

from typing import Final

from rostra.catalog.store.access_tables import AccessTables
from rostra.common.model.access import AdmitNode, Token
from rostra.common.model.admission import MAX_FORMER, ClusterSecrets, short_fingerprint

_CA: Final = ", CA "


def description(fingerprint: bytes, *, for_servers: bool, is_for_files: bool, for_edges: bool = False, link: str = "") -> str:
    """The description of an invitation whose text names the CA with this fingerprint."""
    if link:
        return f"invitation for the link {link}{_CA}{short_fingerprint(fingerprint)}"
    origin = "" if is_for_files else ", by rostra invite"
    kind = "servers" if for_servers else "replicas" if for_edges else "clients"
    return f"invitation for {kind}{origin}{_CA}{short_fingerprint(fingerprint)}"


def invitation_of_files(access: AccessTables, *, for_servers: bool) -> Token | None:
    """The invitation in ``cluster.json``, or for clients that in ``invite``. None if it was revoked."""
    wanted = description(b"", for_servers=for_servers, is_for_files=True).removesuffix(_CA)
    lasting = (each for each in access.tokens if each.invitation is not None and not each.expiration_time_ns)
    return next((each for each in lasting if each.description.partition(_CA)[0] == wanted), None)


def changes_left(invitation: Token, secrets: ClusterSecrets) -> int:
    """How many further changes of the CA the text survives; -1: it is outdated. An invitation that names no CA counts as one of the
    first CA, which may be gone once the list of former ones is full."""
    known, named = [short_fingerprint(each) for each in secrets.fingerprints], invitation.description.partition(_CA)[2]
    if named:
        return MAX_FORMER - known.index(named) if named in known else -1
    return MAX_FORMER - len(secrets.former_authorities) or -1


def replacement(old: Token, new: Token) -> AdmitNode:
    """Replaces a token in one entry of the log, unless it has changed meanwhile. ``SetAccess`` has no such condition, and cannot change
    a secret."""
    return AdmitNode(new, "", old.modify_index, new.create_time_ns)
