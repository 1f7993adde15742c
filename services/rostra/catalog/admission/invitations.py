"""Encodes and reads the facts that are stored in an invitation's description. The module performs no I/O.

The description says whether the invitation belongs to the files of ``rostra init``, and which CA its *text* (the string for ``-invite``)
names. That text stops working after too many CA rotations.
"""

from typing import Final

from rostra.catalog.store.access_tables import AccessTables
from rostra.common.model.access import AdmitNode, Token
from rostra.common.model.admission import MAX_FORMER, ClusterSecrets, short_fingerprint

_CA: Final = ", CA "


def description(fingerprint: bytes, *, for_servers: bool, is_for_files: bool, for_edges: bool = False, link: str = "") -> str:
    """Returns the description of an invitation whose text names the CA with this fingerprint."""
    if link:
        return f"invitation for the link {link}{_CA}{short_fingerprint(fingerprint)}"
    origin = "" if is_for_files else ", by rostra invite"
    kind = "servers" if for_servers else "replicas" if for_edges else "clients"
    return f"invitation for {kind}{origin}{_CA}{short_fingerprint(fingerprint)}"


def invitation_of_files(access: AccessTables, *, for_servers: bool) -> Token | None:
    """Returns the invitation in ``cluster.json`` or, for clients, the one in the file ``invite``. Returns None if it was revoked."""
    wanted = description(b"", for_servers=for_servers, is_for_files=True).removesuffix(_CA)
    permanent = (each for each in access.tokens if each.invitation is not None and not each.expiration_time_ns)
    return next((each for each in permanent if each.description.partition(_CA)[0] == wanted), None)


def changes_left(invitation: Token, secrets: ClusterSecrets) -> int:
    """Returns how many more CA rotations the invitation's text survives, or -1 if it is outdated.

    An invitation that names no CA is assumed to use the first one, which may be gone once the list of former CAs is full.
    """
    known, named = [short_fingerprint(each) for each in secrets.fingerprints], invitation.description.partition(_CA)[2]
    if named:
        return MAX_FORMER - known.index(named) if named in known else -1
    return MAX_FORMER - len(secrets.former_authorities) or -1


def replacement(old: Token, new: Token) -> AdmitNode:
    """Returns a command that replaces a token in one log entry, unless it has changed meanwhile.

    ``SetAccess`` cannot be used, because it has no such condition, and cannot change a secret.
    """
    return AdmitNode(new, "", old.modify_index, new.create_time_ns)
