"""Compares access control in this process with that of each catalog that it connects to (docs/design/access-control.md).

The catalog decides: a process follows it, whether or not it has the ``acl`` block. The exception is a process that enforces access
control, which never uses a catalog without it.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Protocol

from rostra.common.access.modes import AccessMode, disagreement
from rostra.errors import NotServed
from rostra.views.access.callers import Callers
from rostra.views.failover.upstreams import Upstreams

log = logging.getLogger("rostra.views")


class Greeting(Protocol):
    """What the Hello of a catalog says."""

    peer: str
    access: AccessMode
    refusal: str


class Agreement:
    """``own`` is the mode of this process, and ``name`` describes it. ``drop_views`` is called when no catalog is left that agrees."""

    def __init__(self, own: AccessMode, name: str, upstreams: Upstreams, callers: Callers, drop_views: Callable[[], None]) -> None:
        self._own = own
        self._name = name
        self._upstreams = upstreams
        self._callers = callers
        self._drop_views = drop_views
        self._refusals: dict[str, str] = {}
        """Why catalogs cannot be used, by address."""
        self._has_warned = False
        self._is_on = callers.is_on
        """What the last catalog said that says anything; before that, what the process began with."""

    def check(self, greeting: Greeting) -> None:
        """Raises ``NotServed`` if the catalog must not be used."""
        if refusal := self._refusal(greeting):
            raise NotServed(refusal)

    def accept(self, address: str, greeting: Greeting) -> None:
        """``check`` for a catalog that may provide the views."""
        if refusal := self._refusal(greeting):
            self._refuse(address, refusal)
            raise NotServed(refusal)
        self._refusals.pop(address, None)

    def follow(self, greeting: Greeting) -> None:
        """Takes the catalog of the views, whose mode then applies in this process."""
        if greeting.access is not AccessMode.UNKNOWN:
            self._is_on = greeting.access.has_tokens
        if greeting.access.has_tokens and self._own is AccessMode.OFF and not self._has_warned:
            self._has_warned = True
            about = {"who": self._name, "catalog": greeting.peer}
            log.warning("this process lacks the acl block: it follows its catalog, but has no tokens of its own", extra=about)
        self._callers.switch(is_on=self._is_on)

    def _refusal(self, greeting: Greeting) -> str:
        if not greeting.refusal and self._own is AccessMode.ON and greeting.access is AccessMode.OFF:
            return disagreement(greeting.peer, self._name)
        return greeting.refusal

    def _refuse(self, address: str, refusal: str) -> None:
        """As long as another catalog may agree, this one only counts as unreachable."""
        if self._refusals.get(address) != refusal:
            log.warning("a catalog is not used", extra={"upstream": address, "reason": refusal})
        addresses = {candidate.address for candidate in self._upstreams.candidates()}
        self._refusals = {each: text for each, text in self._refusals.items() if each in addresses} | {address: refusal}
        if addresses <= self._refusals.keys():
            self._drop_views()
            self._callers.switch(is_on=True, refusal=refusal)
