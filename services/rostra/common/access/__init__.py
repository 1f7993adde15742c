"""Access control without I/O: what the policies of a token allow.

``levels``                resources, and levels of access to them
``rules``                 reads the text of a policy
``identities``            templated policies, among them service and node identities
``permissions``           merges policies, decides and explains, and identifies what a token may read
``scope``                 the decisions about the names of one resource; ``ranges`` finds each by one binary search
``grants``                the permissions of a token, from its policies, roles and identities
``authorization_checks``  authorization checks on one name or prefix; ``proto`` converts them and their results to messages
``caller``                the identity that a request acts for
``hiding``                whether ACLs may have filtered a list
``operations``            the permissions that operations through gossip need
``link_use``              the permissions that a link to another cluster requires
``modes``                 whether access control is off, report-only or on
"""

from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.access.permissions import Permissions, Policy
from rostra.common.access.rules import Rule, Rules, read_rules
from rostra.common.access.scope import Decision, Scope

__all__ = ["Caller", "Decision", "Level", "Permissions", "Policy", "Resource", "Rule", "Rules", "Scope", "read_rules"]
