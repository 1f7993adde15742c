"""Checks that this process and each catalog that it connects to agree on whether access control is on (docs/design/access-control.md).

The catalog decides: a process adopts its mode, whether or not the process has an ``acl`` block. The exception is a process that enforces
access control, which never uses a catalog without it.
"""

import logging
from collections.abc import Callable
from typing import Protocol

from rostra.common.access.modes import AccessMode, disagreement
from rostra.errors import NotServed
from rostra.views.access.callers import Callers
from rostra.views.failover.upstreams import Upstreams

log = logging.getLogger("rostra.views")


class CatalogHello(Protocol):
    """The fields of the Hello message with which a catalog opens a stream. ``refusal`` is set if the catalog rejects this process."""

    peer: str
    access: AccessMode
    refusal: str


class AccessModeCheck:
    """Accepts or refuses catalogs by their access control mode.

    ``own_mode`` is the mode of this process, and ``name`` describes the process in messages. ``drop_views`` discards all data copied from
    the catalog; it is called when every known catalog has been refused.
    """

    def __init__(self, own_mode: AccessMode, name: str, upstreams: Upstreams, callers: Callers, drop_views: Callable[[], None]) -> None:
        self._own_mode = own_mode
        self._name = name
        self._upstreams = upstreams
        self._callers = callers
        self._drop_views = drop_views
        self._refusals: dict[str, str] = {}
        """Why catalogs cannot be used, by address."""
        self._has_warned = False

    def check(self, hello: CatalogHello) -> None:
        """Raises ``NotServed`` if the catalog must not be used."""
        if refusal := self._refusal(hello):
            raise NotServed(refusal)

    def accept(self, address: str, hello: CatalogHello) -> None:
        """Like ``check``, for a Watch stream. Also remembers which catalogs were refused."""
        if refusal := self._refusal(hello):
            self._refuse(address, refusal)
            raise NotServed(refusal)
        self._refusals.pop(address, None)

    def adopt_mode(self, hello: CatalogHello) -> None:
        """Applies the mode of the catalog that the hub has chosen to this process."""
        if hello.access.has_tokens and self._own_mode is AccessMode.OFF and not self._has_warned:
            self._has_warned = True
            about = {"who": self._name, "catalog": hello.peer}
            log.warning("this process has no acl block: it uses the catalog's ACL mode, but has no tokens of its own", extra=about)
        self._callers.set_enabled(is_on=hello.access is not AccessMode.OFF)

    def _refusal(self, hello: CatalogHello) -> str:
        if not hello.refusal and self._own_mode is AccessMode.ON and hello.access is AccessMode.OFF:
            return disagreement(hello.peer, self._name)
        return hello.refusal

    def _refuse(self, address: str, refusal: str) -> None:
        """Records the refusal of a catalog, which then counts as unreachable. Once all catalogs are refused, drops all views and rejects
        all tokens."""
        if self._refusals.get(address) != refusal:
            log.warning("not using a catalog", extra={"upstream": address, "reason": refusal})
        addresses = {candidate.address for candidate in self._upstreams.candidates()}
        self._refusals = {each: text for each, text in self._refusals.items() if each in addresses} | {address: refusal}
        if addresses <= self._refusals.keys():
            self._drop_views()
            self._callers.set_enabled(is_on=True, refusal=refusal)
