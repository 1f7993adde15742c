"""What befalls an etcd cluster, and rostra's leader on it, each with the longest time that a server may be without writes or reads."""

import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from tests.support.waiting import eventually

from ..harness.etcd import Etcd
from ..harness.machines import Site
from .cluster import PREFIX, USER

AWAY_S = 6.0
"""Less than a server holds a request."""


@dataclass(frozen=True)
class Fault:
    """``happens`` returns when all is repaired, with the name of the server that was its victim. ``writes_s`` and ``reads_s`` hold for the
    others, on a machine with cores to spare."""

    happens: Callable[[Etcd, Site], str]
    writes_s: float
    reads_s: float
    is_quick: bool = True


def hang_one_member(etcd: Etcd, servers: Site) -> str:
    """At the beginning each server uses another member."""
    leader = etcd.wait_for_leader()
    member = next(each for each in etcd.members if each is not leader)
    member.pause()
    time.sleep(2.0)
    member.resume()
    return ""


def kill_leader_of_etcd(etcd: Etcd, servers: Site) -> str:
    etcd.wait_for_leader().kill()
    etcd.wait_until_healthy()
    etcd.start()
    return ""


def lose_majority_of_etcd(etcd: Etcd, servers: Site) -> str:
    gone = etcd.members[:2]
    for member in gone:
        member.kill()
    time.sleep(AWAY_S)
    for member in gone:
        etcd.start_one(member)
    etcd.wait_until_healthy()
    return ""


def kill_our_leader(etcd: Etcd, servers: Site) -> str:
    leader = servers.wait_for_leader()
    leader.kill()
    leader.start()
    return leader.name


def hang_our_leader(etcd: Etcd, servers: Site) -> str:
    leader = servers.wait_for_leader()
    leader.pause()
    time.sleep(AWAY_S)
    leader.resume()
    return leader.name


def compact(etcd: Etcd, servers: Site) -> str:
    def attempt() -> bool:
        etcd.compact()
        return True

    eventually(attempt, 20, "etcd is compacted")
    return ""


def revoke_leases(etcd: Etcd, servers: Site) -> str:
    for lease in etcd.leases():
        try:
            etcd.ctl("lease", "revoke", lease)
        except OSError as error:
            if "lease not found" not in str(error):  # it has just expired
                raise
    return ""


def fill_database(etcd: Etcd, servers: Site) -> str:
    etcd.fill()
    etcd.make_space()
    return ""


def switch_auth_on(etcd: Etcd, servers: Site) -> str:
    etcd.switch_auth_on(PREFIX, *USER)
    return ""


FAULTS: Mapping[str, Fault] = {
    "a member of etcd hangs": Fault(hang_one_member, 0.9, 0.9),
    "etcd's leader is killed": Fault(kill_leader_of_etcd, 1.6, 1.6),
    "etcd is compacted up to this moment": Fault(compact, 0.3, 0.3),
    "an administrator revokes all leases": Fault(revoke_leases, 0.5, 0.5),
    "our leader is killed": Fault(kill_our_leader, 0.5, 0.5),
    "etcd is out of space, until its administrator makes some": Fault(fill_database, 5.0, 0.5),
    "etcd switches access control on": Fault(switch_auth_on, 0.5, 0.5),
    "our leader hangs for 6 s": Fault(hang_our_leader, 2.5, 0.5, is_quick=False),
    "two of three members of etcd are away for 6 s": Fault(lose_majority_of_etcd, 8.0, 8.0, is_quick=False),
}
"""``switch_auth_on`` is never undone: the faults after it are with access control."""
