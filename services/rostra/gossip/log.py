"""The log lines of a pool: one for each event that an operator needs to know about, at a limited rate."""

import logging
from typing import Final

from rostra.common.model.addresses import host_port
from rostra.common.model.members import Member, MemberChange, MemberChangeKind
from rostra.common.model.servers import CONSUL_SERVER_ROLE
from rostra.gossip.effects import CoreEvent, ExchangeDone, ExchangeKind
from rostra.gossip.serf.departure import LeaveProgress
from rostra.gossip.serf.query_responses import KeysChanged
from rostra.gossip.serf.serf import NameLost
from rostra.gossip.swim.membership import NameClaimed, NodeSuspected, Refuted
from rostra.gossip.swim.name_conflicts import Namesake
from rostra.gossip.swim.udp_evidence import OnlyTcp
from rostra.gossip.wire.serf_messages import UserEvent

_log = logging.getLogger("rostra.gossip")

_CHANGES: Final = {
    MemberChangeKind.JOINED: "member joined",
    MemberChangeKind.UPDATED: "member updated",
    MemberChangeKind.LEAVING: "member is leaving",
    MemberChangeKind.LEFT: "member left",
    MemberChangeKind.FAILED: "member failed",
    MemberChangeKind.RETURNED: "member returned",
    MemberChangeKind.REAPED: "member reaped",
}

_BURST_LINES: Final = 2000
_LINES_PER_S: Final = 50.0
"""Rate limit. Peers cause these lines, and forged messages can cause many. Lines beyond the limit are counted, not written."""


class PoolLog:
    """Writes the log of one pool. ``now`` is the time of the event loop."""

    def __init__(self, pool: str, own_name: str) -> None:
        self._pool = pool
        self._own_name = own_name
        self._tokens = float(_BURST_LINES)
        self._refilled_at = 0.0
        self._suppressed = 0
        self._warned_of_consul = False

    def write(self, event: CoreEvent, now: float) -> None:
        self._tokens = min(_BURST_LINES, self._tokens + (now - self._refilled_at) * _LINES_PER_S)
        self._refilled_at = now
        if self._tokens < 1:
            self._suppressed += 1
            return
        if self._suppressed:
            _log.warning("log rate limit reached", extra={"pool": self._pool, "lines_left_out": self._suppressed})
            self._suppressed = 0
        self._tokens -= 1
        self._write(event)

    def _write(self, event: CoreEvent) -> None:
        pool = self._pool
        match event:
            case MemberChange(kind=kind, member=member):
                level = logging.WARNING if kind is MemberChangeKind.FAILED else logging.INFO
                _log.log(
                    level, _CHANGES[kind], extra={"pool": pool, "member": member.name, "address": host_port(member.address, member.port)}
                )
                self._warn_of_consul(member)
            case LeaveProgress(step=step):
                _log.debug("leaving: %s", step.value, extra={"pool": pool, "member": self._own_name})
            case NodeSuspected(node=node, accuser=accuser):
                _log.info("member suspected", extra={"pool": pool, "member": node.name, "accuser": accuser})
            case OnlyTcp(node=node):
                where = {"pool": pool, "member": node.name, "address": str(node.address)}
                _log.warning("member is reachable over TCP, but not over UDP: check the firewalls of both hosts", extra=where)
            case Refuted(incarnation=incarnation):
                _log.info("refuted a message about this member", extra={"pool": pool, "incarnation": incarnation})
            case NameClaimed(node=node, address=address):
                where = {"address": str(node.address), "other": str(address)}
                _log.debug("conflicting address for member", extra={"pool": pool, "member": node.name, **where})
            case Namesake(holder=holder, rival=rival, lasts=True) if holder.name == rival.name:
                where = {"address": str(holder.address), "other": str(rival.address)}
                _log.warning("two processes use one name", extra={"pool": pool, "member": holder.name, **where})
            case ExchangeDone(kind=exchange, address=address, error=error) if error and exchange is not ExchangeKind.PING:
                level = logging.DEBUG if exchange is ExchangeKind.JOIN else logging.INFO  # the caller of a join gets the error and logs it
                _log.log(level, "exchange failed", extra={"pool": pool, "kind": exchange.value, "address": str(address), "error": error})
            case KeysChanged(keys=keys):
                _log.info("keyring changed", extra={"pool": pool, "keys": len(keys)})
            case NameLost(votes=votes, responses=responses):
                _log.error(
                    "lost the name conflict vote: another process keeps this node name",
                    extra={"pool": pool, "votes": votes, "responses": responses},
                )
            case UserEvent(name=name, ltime=ltime):
                _log.debug("user event", extra={"pool": pool, "event": name, "ltime": ltime})
            case _:
                pass

    def _warn_of_consul(self, member: Member) -> None:
        if self._warned_of_consul or member.tags.get("role") != CONSUL_SERVER_ROLE:
            return
        self._warned_of_consul = True
        _log.warning(
            "this pool contains Consul servers: membership and events are shared, but Consul clients cannot use rostra servers, rostra "
            "clients cannot use Consul servers, and the catalogs are not replicated between them",
            extra={"pool": self._pool, "member": member.name},
        )
