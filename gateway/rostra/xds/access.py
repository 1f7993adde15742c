"""Access control for xDS. A client without a token uses the agent's DNS token, so it finds the same instances as DNS."""

from collections.abc import Callable

from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.views.access.callers import Callers
from rostra.views.access.limited_reader import LimitedReader
from rostra.views.reader import Reader


class XdsAccess:
    """Applies a client's token. ``for_dns`` returns the agent's DNS token, which is used if ``token`` is empty."""

    def __init__(self, reader: Reader, callers: Callers, for_dns: Callable[[], str]) -> None:
        self._reader = reader
        self._callers = callers
        self._for_dns = for_dns

    def reader_for(self, token: str) -> Reader:
        """Returns the views as the token may see them."""
        return LimitedReader(self._reader, self._callers, lambda: token or self._for_dns())

    def refusal(self, token: str, service: str) -> str:
        """Returns why the token cannot find any instance of the service, or an empty string if it can. The result does not reveal whether
        the service exists."""
        permissions = self._callers.cached_permissions(token or self._for_dns())
        if permissions is None:
            return ""
        caller = permissions.caller
        if not caller.allows(Resource.SERVICE, Level.READ, service) and not _reads_another_spelling(caller, service):
            return caller.refusal(Resource.SERVICE, Level.READ, service)
        if caller.permissions[Resource.NODE].highest().level < Level.READ and not caller.allows(Resource.NODE, Level.READ):
            return caller.refusal(Resource.NODE, Level.READ)
        return ""


def _reads_another_spelling(caller: Caller, service: str) -> bool:
    """Whether a rule allows reading this lowercase name in another letter case. Lookups ignore case, but rules do not."""
    scope = caller.permissions[Resource.SERVICE]
    names = (rule.name for rule in scope.rules_below("") if rule.level >= Level.READ and service.startswith(rule.name.lower()))
    return any(scope.allows(name + service.removeprefix(name.lower()), Level.READ) for name in names)
