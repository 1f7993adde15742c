"""Filter expressions in Consul's grammar on rostra's own types, for both the HTTP and the gRPC listeners.

``expressions``  compiles an expression to a predicate
``selectors``    the fields of each type of record
``logins``       the fields of a verified identity, for binding rules
``access``       the fields of ACL records
``events``       the filters of user events
"""

from rostra.common.filters.expressions import Predicate, compile_filter
from rostra.common.filters.selectors import CHECK, MEMBER, SERVICE, SERVICE_NAME, SUMMARY, Schema, schemas_of

__all__ = ["CHECK", "MEMBER", "SERVICE", "SERVICE_NAME", "SUMMARY", "Predicate", "Schema", "compile_filter", "schemas_of"]
