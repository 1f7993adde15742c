"""Filters ACL records and returns them in pages. There can be 100,000 tokens, which take seconds to encode."""

from collections.abc import Callable, Sequence

from msgspec import Struct
from msgspec.structs import replace

from rostra.catalog.authorization.access_reads import with_link_names
from rostra.catalog.store.access_tables import AccessTable, AccessTables
from rostra.common.access.identities import SERVICE
from rostra.common.filters import compile_filter
from rostra.common.filters.access import ACCESS
from rostra.common.loop.time_slices import start_request
from rostra.common.model.access import AccessKind, AccessRecord, BindingRule, Link, Role, Token
from rostra.common.model.proto_access import access_record_to_proto
from rostra.common.rpc.pages import CHUNK, RAISED_BYTES, Page, entries_after
from rostra.errors import BadRequest
from rostra.v1 import acl_pb2

type RecordPredicate = Callable[[AccessRecord], bool]


class Filters(Struct, frozen=True):
    """Selects records by what they refer to: the ID of a policy or role, or the name of an auth method or service identity.

    At most one of these may be set. ``expression`` and ``invitations`` can be combined with it.
    """

    policy: str = ""
    role: str = ""
    auth_method: str = ""
    service: str = ""
    expression: str = ""
    invitations: bool = False

    def predicate(self, kind: AccessKind) -> RecordPredicate:
        """Returns a function that selects records of this kind, in the form that responses have. Raises ``BadRequest`` for bad filters."""
        if sum(map(bool, (self.policy, self.role, self.auth_method, self.service))) > 1:
            raise BadRequest("can only filter by one of policy, role, or methodName at a time", field="policy")
        expression = compile_filter(self.expression, ACCESS[kind]) if self.expression else None
        return lambda record: self._matches(record) and (expression is None or expression(record))

    def _matches(self, record: AccessRecord) -> bool:
        if self.invitations and (not isinstance(record, Token) or record.invitation is None):
            return False
        if self.policy and isinstance(record, Role | Token):
            return _links_to(record.policies, self.policy)
        if self.role and isinstance(record, Token):
            return _links_to(record.roles, self.role)
        if self.auth_method and isinstance(record, Token | BindingRule):
            return record.auth_method.lower() == self.auth_method.lower()
        if self.service and isinstance(record, Token):
            templated = (each.name for each in record.templated_policies if each.template == SERVICE)
            return self.service in (*(identity.service for identity in record.service_identities), *templated)
        return True


async def list_page(
    tables: AccessTables,
    kind: AccessKind,
    predicate: RecordPredicate,
    redact: Callable[[AccessRecord], AccessRecord] = lambda record: record,
    *,
    after: str = "",
    paged: bool = False,
    secrets: bool = False,
) -> tuple[Sequence[acl_pb2.AclRecord], str]:
    """Returns the matching records after the key ``after``, in key order, and the key at which the next page starts, if any.

    Tokens include their secrets only with ``secrets``. ``redact`` redacts what the caller may not see. With ``paged``, the result is
    limited to one page.
    """
    table: AccessTable[AccessRecord] = tables.by_kind[kind]

    def listed(stored: AccessRecord) -> acl_pb2.AclRecord | None:
        if not predicate(record := redact(with_link_names(tables, stored))):
            return None
        return access_record_to_proto(replace(record, secret_id="") if isinstance(record, Token) and not secrets else record)

    records: list[acl_pb2.AclRecord] = []
    page = Page(paged=paged, max_bytes=RAISED_BYTES)
    await page.fill(records, entries_after(lambda key: table.after(key, CHUNK), after), listed, await start_request())
    return records, page.next


def _links_to(links: Sequence[Link], record_id: str) -> bool:
    return any(link.id == record_id.lower() for link in links)
