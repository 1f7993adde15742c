"""Adds, removes and lists links. A link lets this cluster read another one, its provider, whose operator has issued an invitation for it.

The caller of this module checks permissions, after making the state fresh. A ``Dialler`` contacts the provider's admission port, where it
redeems the invitation for a certificate.

The provider first checks the invitation without using it. A bad invitation therefore does not raise the command level.
"""

import asyncio
import logging
import re
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from rostra.catalog.links.dialling import Dialler
from rostra.catalog.links.outgoing import OutgoingLink, OutgoingLinks
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.store.access_tables import AccessTable
from rostra.common.admission.invitation import read_link_invitation
from rostra.common.model.admission import fingerprint_of
from rostra.common.model.links import DNS_LABEL, MAX_ADDRESSES, ClusterLink, LinkState, LinkStatus, RemoveLink, SetLink, is_host
from rostra.errors import BadRequest, Conflict, NotFound, RostraError, Unavailable, UnknownOutcome

log = logging.getLogger("rostra.catalog")

FIRST_CONTACT_S: Final = 5.0
"""``add`` waits this long for the link to come up, so that the operator's next command can use it."""
POLL_S: Final = 0.05


class LinkReader:
    """Manages this cluster's outgoing links. ``max_links`` is the setting ``limits.max_outgoing_links``."""

    def __init__(self, parts: CatalogParts, links: OutgoingLinks, max_links: int) -> None:
        self._parts = parts
        self._links = links
        self._max_links = max_links

    async def add(self, invitation: str, name: str = "", hosts: Sequence[str] = ()) -> LinkStatus:
        """Redeems an invitation, and stores the link. All local checks come first, so that failing one leaves the invitation usable."""
        cluster_secrets = self._parts.cluster_secrets()
        if self._links.load_dialler is None or cluster_secrets is None:
            raise Conflict("links require a cluster that was created with rostra init: use WAN federation instead")
        if self._parts.access.is_open:
            raise Conflict("links require enforced access control: set acl.default_policy to deny, and disable report mode")
        dialler = self._links.load_dialler()
        invite = read_link_invitation(invitation)
        if invite.fingerprint in cluster_secrets.fingerprints:
            raise BadRequest(
                "the invitation was issued by this cluster's own CA: run rostra link add in the other cluster", field="Invitation"
            )
        name = name or invite.datacenter.lower()
        await self._check_name(name, dialler)
        _check_hosts(hosts)
        self._check_limit(name)
        replaced = self._find(name)
        record = await dialler.redeem(invite, name, hosts, replaced.current if replaced else None, self._require_writes)
        await self._store(record, replaced.id if replaced else "")
        log.info("link added", extra={"link": name, "member": record.member})
        link = self._require(name)
        with suppress(TimeoutError):
            async with asyncio.timeout(FIRST_CONTACT_S):
                while self._status(link).state is LinkState.DOWN:  # noqa: ASYNC110 (the router's measurement has no event)
                    await asyncio.sleep(POLL_S)
        return self._status(link)

    async def remove(self, name: str) -> LinkStatus:
        """Removes a link without contacting the provider, and returns its last status. Raises ``NotFound``."""
        status = self._status(self._require(name))
        await self._parts.writes.write(RemoveLink(status.name))
        log.info("link removed", extra={"link": status.name})
        return status

    async def list(self) -> Sequence[LinkStatus]:
        """Returns the links in order of name, with their state at this server."""
        self._links.refresh()
        return [self._status(link) for link in self._links.all()]

    @property
    def _records(self) -> AccessTable[ClusterLink]:
        return self._parts.driver.state.store.access.links

    def _find(self, name: str) -> OutgoingLink | None:
        self._links.refresh()
        return self._links.get(name)

    def _require(self, name: str) -> OutgoingLink:
        if (link := self._find(name)) is None:
            raise NotFound(f"unknown outgoing link {name[:64]!r}: rostra link list shows the names")
        return link

    async def _check_name(self, name: str, dialler: Dialler) -> None:
        router = self._parts.datacenters
        if not re.fullmatch(DNS_LABEL, name):
            problem = "is not a lowercase DNS label (up to 63 letters, digits and hyphens)"
        elif dialler.is_keyword(name):
            problem = "is a keyword in DNS names"
        elif not router.is_remote(name):
            problem = "is this cluster's own datacenter"
        elif name not in self._records and any(each.name.lower() == name for each in await router.list()):
            problem = "is a datacenter in the WAN federation"
        else:
            return
        raise BadRequest(f"the name {name[:64]!r} {problem}: choose another one with -name", field="Name")

    def _check_limit(self, name: str) -> None:
        if name not in self._records and len(self._records) >= self._max_links:
            raise Conflict(f"this cluster has reached limits.max_outgoing_links ({self._max_links}): remove a link, or raise the limit")

    async def _require_writes(self) -> None:
        """Writes a no-op link command. It fails if the real one would, for example without a quorum."""
        try:
            await self._parts.writes.write(RemoveLink(""))
        except RostraError as error:
            raise Unavailable(f"this cluster is not accepting writes: {error}. The invitation was not used") from None

    async def _store(self, record: ClusterLink, replaced_id: str) -> None:
        stored = self._records.get(record.name)  # the leader may have updated its addresses meanwhile
        replaced_index = stored.modify_index if stored is not None and stored.id == replaced_id else 0
        try:
            self._check_limit(record.name)
            await self._parts.writes.write(SetLink(record, replaced_index))
        except UnknownOutcome as error:
            raise UnknownOutcome(
                f"{error}. The invitation has been used: request a new one unless rostra link list shows that the link is up"
            ) from None
        except RostraError as error:
            raise Conflict(f"the link was not stored: {error}. The invitation has been used: request a new one") from None

    def _status(self, link: OutgoingLink) -> LinkStatus:
        state, error, contact_ns = link.state, link.error, link.last_contact_ns
        health = self._parts.datacenters.health(link.name)
        if state is not LinkState.REFUSED and health is not None:
            if health.is_up:  # an error remains if only the admission port fails
                state, contact_ns = LinkState.UP, time.time_ns()
            else:
                state, error = LinkState.DOWN, error or health.error
        return LinkStatus(
            name=link.name,
            member=link.member,
            datacenter=link.datacenter,
            state=state,
            error=error,
            last_contact_ns=contact_ns,
            fingerprint=_fingerprint(link.current),
            servers=link.servers,
        )


def _check_hosts(hosts: Sequence[str]) -> None:
    if len(hosts) > MAX_ADDRESSES:
        raise BadRequest(f"servers: at most {MAX_ADDRESSES} hosts are allowed", field="Servers")
    for host in hosts:
        if not is_host(host):
            raise BadRequest(f"servers: {host[:64]!r} must be a host name or an IP address, without a port", field="Servers")


def _fingerprint(link: ClusterLink) -> str:
    """Returns the fingerprint of the provider's CA. Empty for a corrupt record, which must still be listable and removable."""
    try:
        return fingerprint_of(link.authorities[0]).hex()
    except IndexError, ValueError:
        return ""
