"""Reports what a restore did to the tokens and other ACL records of a secure cluster, in which nodes must be admitted.

The report compares the backup file with the records before and after the restore, so it does not duplicate the rules in ``restore_trust``.
Its warnings depend on the file's ``BackupOrigin``: this cluster, a lost cluster that this one replaces, or an unrelated cluster.

To *revive* a deleted record is to restore it at the operator's explicit request. An *admission* is the token of a member or an invitation.
A *replica* is a DNS or gateway process without a node. A *link* lets one cluster read another, but ``Token.links`` are a token's references
to policies and roles. The *authority* is the CA.
"""

import logging
from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from rostra.catalog.core.restore_trust import BackupOrigin, is_admission, is_management, origin_of
from rostra.catalog.store.access_tables import AccessTables, access_key, kind_of, link_name
from rostra.common.backup.reader import MAX_LISTED
from rostra.common.backup.records import REVIVABLE, Finding, TokenChange, finding, shown
from rostra.common.loop.time_slices import in_slices
from rostra.common.model.access import RESERVED, AccessRecord, Policy, Role, Token
from rostra.common.model.admission import ClusterSecrets
from rostra.common.model.catalog import RestoreTerms
from rostra.common.model.links import ClusterLink

log = logging.getLogger("rostra.catalog")

ADDED: Final = "comes"
REMOVED: Final = "goes"
STAYS_DELETED: Final = "stays deleted"
KEEPS_PERMISSIONS: Final = "keeps its present rights"
_LOGGED_CHANGES: Final = {ADDED: "added", REMOVED: "removed", STAYS_DELETED: "not restored", KEEPS_PERMISSIONS: "current permissions kept"}
"""The log's wording of each change. The constants themselves are values in the API."""

MAX_NAMED: Final = 3
"""The maximum number of tokens that one warning names."""

INIT_FROM_ADVICE: Final = "Its clients need a new invitation. To keep them, bootstrap a new cluster with -init-from FILE"


class TrustReport:
    """The report of one restore. ``compare`` fills it in.

    ``cluster_secrets`` are the secrets before the restore. ``terms`` are the conditions under which tokens are restored.
    """

    def __init__(self, terms: RestoreTerms, cluster_secrets: ClusterSecrets) -> None:
        self.tokens: list[TokenChange] = []
        """The changed tokens: management tokens first, then ordinary ones, then members and invitations."""
        self.findings: list[Finding] = []
        """The other ACL records that were skipped or renamed."""
        self.warnings: list[str] = []
        self._terms = terms
        self._origin = origin_of(terms, cluster_secrets)
        self._tokens_by_rank: tuple[list[TokenChange], ...] = ([], [], [])
        self._links: list[str] = []

    async def compare(self, saved: Sequence[AccessRecord], before: AccessTables, after: AccessTables) -> None:
        """Compares ``saved``, the ACL records of the file, with the tables before and after the restore. Logs the result."""
        roles = {access_key(each): each for each in saved if isinstance(each, Role)}
        async for record in in_slices(saved):
            if not isinstance(record, Token):
                self._compare_grant(record, after.find(kind_of(record), access_key(record)))
            elif change := self._change_of(record, before, after):
                self._add_token(record, change, is_management_token=is_management(record, roles))
        async for token in in_slices(list(before.tokens)):
            if not _has_token(after, token):
                self._add_token(token, REMOVED, is_management_token=is_management(token, before.roles))
        self.tokens = [each for rank in self._tokens_by_rank for each in rank]
        self._add_warnings()
        async for each in in_slices(self.tokens[:MAX_LISTED]):
            fields = {"accessor": each.accessor_id, "description": each.description, "change": _LOGGED_CHANGES[each.change]}
            log.log(logging.WARNING if each.is_management else logging.INFO, "token affected by restore", extra=fields)
        for warning in self.warnings:
            log.warning("restore needs attention", extra={"reason": warning})

    def _change_of(self, token: Token, before: AccessTables, after: AccessTables) -> str:
        now = after.tokens.get(access_key(token))
        if now is None or now.secret_id != token.secret_id:
            return "" if self._origin is BackupOrigin.OTHER and is_admission(token) else STAYS_DELETED
        if not _has_token(before, token):
            return ADDED
        return KEEPS_PERMISSIONS if now.links != token.links else ""

    def _compare_grant(self, saved: AccessRecord, now: AccessRecord | None) -> None:
        """Adds a finding if a policy, role, auth method or binding rule was not restored as it is in the file."""
        if now is None:
            self.findings.append(_with_revive_advice(finding(saved, "it was deleted after the backup and was not restored"), saved))
        elif replace(now, create_index=saved.create_index, modify_index=saved.modify_index) == saved or access_key(saved).startswith(
            RESERVED
        ):
            return
        elif isinstance(now, Policy | Role) and now.name.endswith(access_key(now)):
            self.findings.append(finding(saved, f"its name is in use, so it was renamed to {now.name}", is_kept=True))
        else:
            self.findings.append(_with_revive_advice(finding(saved, "it differs from the backup, and the current version was kept"), saved))

    def _add_token(self, token: Token, change: str, *, is_management_token: bool) -> None:
        if token.is_replica and change == STAYS_DELETED:  # replicas come and go
            return
        if token.is_link and change == ADDED:
            self._links.append(shown(link_name(token)))
        rank = 0 if is_management_token else 2 if is_admission(token) else 1
        self._tokens_by_rank[rank].append(TokenChange(shown(token.accessor_id), shown(token.description), change, is_management_token))

    def _add_warnings(self) -> None:
        """Summarizes the changes as warnings."""
        warn = self.warnings.append
        if self._links:
            warn(
                f"Restored links through which other clusters read this one: {', '.join(sorted(self._links)[:MAX_LISTED])}. If one was "
                "revoked after the backup, run rostra link revoke again"
            )
        if self._origin is BackupOrigin.THIS:
            revivable = [each.accessor_id for each in self._tokens_by_rank[1] if each.change == STAYS_DELETED]
            if revivable and not self._terms.revives_tokens:
                more = f" and {len(revivable) - MAX_NAMED:,} more" if len(revivable) > MAX_NAMED else ""
                warn(
                    f"Tokens that were deleted after the backup stay deleted: {', '.join(revivable[:MAX_NAMED])}{more}. "
                    "To restore them, add -revive-tokens"
                )
        elif self._origin is BackupOrigin.LOST:
            warn(
                "The backup is from a cluster whose Raft log was lost. "
                "Nodes and tokens that were removed after the backup have been restored. Remove them again"
            )
        else:
            if self._terms.authority:
                warn(f"The backup is from a cluster with a different CA. {INIT_FROM_ADVICE}")
            else:
                warn(
                    "The backup is treated as another cluster's, because it contains no CA and its cluster ID is unknown here. Its tokens "
                    "are now valid. Its agents and their services were skipped, and are registered again when the agents are admitted"
                )
            if any(each.change == ADDED for each in self._tokens_by_rank[0]):
                warn("The management tokens in the backup are now valid in this cluster. Delete those that you do not need")


def link_warnings(saved: Sequence[ClusterLink], before: AccessTables, after: AccessTables) -> list[str]:
    """Logs and returns which of the backup's outgoing links were restored, and which were skipped."""
    warnings = []
    if restored := [link.name for link in after.links if link.name not in before.links]:
        warnings.append(
            f"Restored links to other clusters: {', '.join(map(shown, restored[:MAX_LISTED]))}. A link may have been removed or revoked "
            "after the backup: check rostra link list"
        )
    if skipped := [link.name for link in saved if link.name not in after.links]:
        warnings.append(
            f"Skipped links that were removed since, or belong to another cluster: {', '.join(map(shown, skipped[:MAX_LISTED]))}. "
            "To link again, run rostra link add with a new invitation"
        )
    for warning in warnings:
        log.warning("restore needs attention", extra={"reason": warning})
    return warnings


def _with_revive_advice(skipped: Finding, record: AccessRecord) -> Finding:
    return replace(skipped, problem=f"{skipped.problem}. To restore it, add -{REVIVABLE[type(record)].flag} {skipped.name}")


def _has_token(access: AccessTables, token: Token) -> bool:
    found = access.tokens.get(access_key(token))
    return found is not None and found.secret_id == token.secret_id
