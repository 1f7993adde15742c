"""The faults that a round may pair.

Each is a coroutine. Changes to processes, links and disks block the loop, so two faults never interleave within one.
"""

import asyncio
import contextlib
import itertools
import math
import signal
from collections.abc import Awaitable, Callable, Generator, Mapping, Sequence
from contextlib import AbstractContextManager
from functools import partial
from typing import Final

from tests.support.pressure import extra_s, overload, stretched

from .access import other_name
from .agent import DISK_BYTES, Agent
from .calls import Calls
from .checks import SESSION_TTL_S
from .comparison import Comparison
from .fleet import SERVER_ROLES, SPARE, Fleet
from .history import Absence, History, Rollback, Stall
from .load import Load
from .machine import Machine, all_of, hosts_of
from .schedule import FILL_ETCD, FREEZE_HOST, HOSTS, KILL_HOST, PUT_BACK, SOME_STAY_OFF, TOKENS
from .strike import SECOND_AFTER_S, Strike

LEAVE_LIMIT_S: Final = 60.0
FLOOD_BYTES: Final = 200_000_000
FLOOD_LIMIT_S: Final = 30.0
STEPS_S: Final = (86_400.0, 86_400.0, 600.0, 20.0)
"""By how much a clock is wrong."""
STALL_LIMIT_S: Final = 3.0 * SESSION_TTL_S
"""A session without renewals ends after twice its time to live."""


class Faults:
    """``haste``: faults are so many times shorter and floods so many times smaller."""

    def __init__(self, fleet: Fleet, history: History, calls: Calls, load: Load, comparison: Comparison, haste: float) -> None:
        self._fleet = fleet
        self._history = history
        self._calls = calls
        self._load = load
        self._comparison = comparison
        self._haste = haste
        self._network_faults = 0
        self.lasting: list[AbstractContextManager[object]] = []
        """What stays wrong after the faults of a round, until the agents have shown it."""

    def by_name(self) -> Mapping[str, Callable[[Strike], Awaitable[None]]]:
        fleet = self._fleet
        servers, lan, members = fleet.servers, fleet.lan, fleet.etcd.members
        return {
            "kill a server": lambda it: self._kill(it, it.rng.sample(servers, 1), 0.5, 8),
            "kill the leader": lambda it: self._kill(it, [it.cast.leader], 2, 8),
            "kill a majority": lambda it: self._kill(it, it.rng.sample(servers, len(servers) // 2 + 1), 1, 5),
            "kill all servers": lambda it: self._kill(it, servers, 0, 4),
            "kill a client": self._kill_a_client,
            "pause the leader": lambda it: self._pause(it, it.cast.leader),
            "pause an agent": lambda it: self._pause(it, it.rng.choice(fleet.all)),
            "stop a server": lambda it: self._stop(it, it.rng.choice(servers)),
            "a client leaves": lambda it: self._stop(it, it.cast.spared),
            "a service fails": self._fail_a_service,
            "power cut": lambda it: self._kill(it, fleet.machines, 0, 4),
            SOME_STAY_OFF: self._cut_power,
            "cut off the leader": lambda it: self._divide(it, [it.cast.leader], lan.partition),
            "split in two": self._split,
            "the leader is not heard": lambda it: self._divide(it, [it.cast.leader], lan.silence),
            "the leader hears nothing": lambda it: self._divide(it, [it.cast.leader], lambda one, others: lan.silence(others, one)),
            "delay packets": self._delay_packets,
            "lose packets": self._lose_packets,
            "links come and go": lambda it: self._cut_and_repair(it, self._for(it, 3, 6), 4),
            "fill a disk": lambda it: self._fill(it, it.rng.sample([*fleet.all, it.cast.leader], 1)),
            "fill all disks": lambda it: self._fill(it, fleet.all),
            "large values, a restart": self._flood_and_restart,
            "large values, one misses": self._flood_without_one,
            "more than a disk holds": lambda _: self._flood(DISK_BYTES * 4 // 3),
            PUT_BACK: self._put_storage_back,
            "new addresses": self._give_new_addresses,
            "servers swap addresses": lambda it: self._swap_addresses(it, servers),
            "clients swap addresses": lambda it: self._swap_addresses(it, fleet.clients),
            "all swap addresses": lambda it: self._swap_addresses(it, fleet.all),
            "a new name": lambda it: self._rename(it, other_name),
            "a name in another case": lambda it: self._rename(it, str.swapcase),
            "a namesake": lambda it: self._intrude(it, is_clone=False),
            "a cloned data folder": lambda it: self._intrude(it, is_clone=True),
            "the leader's clock is ahead": lambda it: self._step_clock(it, it.cast.leader, 1),
            "the leader's clock is behind": lambda it: self._step_clock(it, it.cast.leader, -1),
            "a clock is wrong": lambda it: self._step_clock(it, it.rng.choice(fleet.serving), it.rng.choice((1, -1))),
            "the leader's disk hangs": self._hang_leaders_disk,
            "a disk hangs": lambda it: self._hang_disk(it, it.rng.choice(fleet.all)),
            "the leader's catalog stops": lambda it: self._stall(it, it.cast.leader.paused("catalog")),
            "a role stops": lambda it: self._pause(it, it.rng.choice([*servers, it.cast.leader]), it.rng.choice(SERVER_ROLES)),
            TOKENS: lambda it: self._load.churn_tokens(
                it.rng.choice([*fleet.clients, *fleet.replicas]), self._for(it, 4, 8) * min(overload(), 4)
            ),
            "kill etcd's leader": lambda it: self._kill(it, it.cast.etcd_leader, 2, 8),
            "kill most of etcd": lambda it: self._kill(it, it.rng.sample(members, it.rng.choice((2, 3))), 1, 10),
            "pause a member": lambda it: self._pause(it, it.rng.choice([*members, *it.cast.etcd_leader])),
            "revoke and compact": lambda _: asyncio.to_thread(fleet.etcd.revoke_and_compact),
            FILL_ETCD: self._fill_etcd,
            "cut off etcd's leader": lambda it: self._divide(it, it.cast.etcd_leader, lan.partition, members),
            "the leader loses etcd": lambda it: self._divide(it, [it.cast.leader], lan.partition, members),
            "the servers lose a member": lambda it: self._divide(it, it.rng.sample(members, 1), lan.partition, servers),
            "etcd's answers are lost": lambda it: self._divide(it, members, lan.silence, [it.cast.leader, it.rng.choice(servers)]),
            **dict.fromkeys(HOSTS, self._lose_host),
            "replace a replica": partial(self._harm_replica, harm=Machine.killed),
            "freeze a replica": partial(self._harm_replica, harm=Machine.paused),
            "cut off a replica": partial(self._harm_replica, harm=partial(self._parted, others=fleet.machines)),
            "stop two replicas": lambda it: self._stop(it, it.rng.choice(fleet.replicas)),
        }

    def host_lost(self, server: Agent, fault: str) -> AbstractContextManager[None]:
        """Returns the state of a split server under one of ``HOSTS``."""
        way, role = HOSTS[fault]
        if way == KILL_HOST:
            return server.killed(role)
        if way == FREEZE_HOST:
            return server.paused(role)
        return self._parted(server, role, [server])

    def repair_lasting(self) -> None:
        while self.lasting:
            self.lasting.pop().__exit__(None, None, None)

    def _let_last(self, state: AbstractContextManager[object]) -> None:
        state.__enter__()
        self.lasting.append(state)

    def _for(self, strike: Strike, low: float, high: float) -> float:
        """Seconds."""
        return strike.rng.uniform(low, high) / self._haste

    # Processes

    async def _kill(self, strike: Strike, machines: Sequence[Machine], low: float, high: float) -> None:
        with all_of(machine.off() for machine in strike.hit(machines)):
            await asyncio.sleep(self._for(strike, low, high))

    async def _kill_a_client(self, strike: Strike) -> None:
        strike.hit([strike.cast.doomed])
        self._let_last(strike.cast.doomed.off())

    async def _cut_power(self, strike: Strike) -> None:
        """A client stays off, and mostly a minority of the servers too."""
        servers = self._fleet.servers
        count = strike.rng.choice([0, *3 * list(range(1, (len(servers) + 1) // 2))])
        for agent in (strike.cast.doomed, *strike.rng.sample(servers, count)):
            self._let_last(agent.off())
        await self._kill(strike, self._fleet.machines, 0, 4)

    async def _pause(self, strike: Strike, machine: Machine, *only: str) -> None:
        strike.hit([machine])
        with machine.paused(*only):
            await asyncio.sleep(self._for(strike, 0.3, 8))

    async def _stop(self, strike: Strike, agent: Agent) -> None:
        strike.hit([agent])
        with agent.off(gently=True) as processes:
            until = self._history.now_s() + stretched(LEAVE_LIMIT_S)
            while any(each.is_running for each in processes) and self._history.now_s() < until:  # noqa: ASYNC110 - nothing to await
                await asyncio.sleep(0.1)
            for process in processes:
                code = process.wait(0.0)  # the other fault may have killed it, or started it too recently for a handler of signals
                assert code in (0, -signal.SIGKILL) or not process.lines, f"{agent.name} ended with {code}:\n{process.output[-2000:]}"
            await asyncio.sleep(self._for(strike, 0.5, 4))

    async def _fail_a_service(self, strike: Strike) -> None:
        services = self._fleet.services
        self._let_last(services.failure_of(strike.rng.choice(sorted(services.deployed))))

    # Split servers and replicas

    async def _lose_host(self, strike: Strike) -> None:
        """Hits the leader in two of three cases, and then lasts until another server leads."""
        if strike.rng.random() < 2 / 3:
            await self._stall(strike, self.host_lost(strike.cast.leader, strike.name))
            return
        (follower,) = strike.hit([strike.follower_among(self._fleet.servers)])
        with self.host_lost(follower, strike.name):
            await asyncio.sleep(self._for(strike, 3, 12))

    async def _harm_replica(self, strike: Strike, harm: Callable[[Machine, str], AbstractContextManager[None]]) -> None:
        (pair,) = strike.hit(strike.rng.sample(self._fleet.replicas, 1))
        with harm(pair, strike.rng.choice(("gateway", "dns"))):
            await asyncio.sleep(self._for(strike, 1, 12))

    @contextlib.contextmanager
    def _parted(self, machine: Machine, process: str, others: Sequence[Machine]) -> Generator[None]:
        """Cuts the links between the host of one process and the hosts of ``others``."""
        own = machine.location_of(process).host.name
        with self._harming_links():
            self._fleet.lan.partition([own], [host for host in hosts_of(others) if host != own])
            yield

    # Addresses and names

    async def _give_new_addresses(self, strike: Strike) -> None:
        fleet, rng = self._fleet, strike.rng
        agents = rng.choice([[strike.cast.leader], rng.sample(fleet.clients, 1), fleet.servers, fleet.all])
        await self._move(strike, agents, [fleet.lan.new_address() for _ in hosts_of(agents)])

    async def _swap_addresses(self, strike: Strike, agents: Sequence[Agent]) -> None:
        """No agent keeps its address."""
        ring = strike.rng.sample(agents, len(agents))
        await self._move(strike, ring, [location.host.address for agent in (*ring[1:], ring[0]) for location in agent.locations])

    async def _move(self, strike: Strike, agents: Sequence[Agent], addresses: Sequence[str]) -> None:
        """The servers start one after the other, so that each calls the old addresses of those that gossip has not found yet.
        Replicas are replaced unless a majority of the addresses that they know still have a server."""
        fleet = self._fleet
        known = {server.server_address for server in fleet.servers}
        offs = {agent: agent.off() for agent in strike.hit(agents)}
        for off in offs.values():
            off.__enter__()
        fleet.lan.move(dict(zip(hosts_of(agents), addresses, strict=True)))
        if sum(server.server_address in known for server in fleet.servers) <= len(known) // 2:
            with all_of(pair.off() for pair in fleet.replicas):
                strike.hit([*agents, *fleet.replicas])
        for agent, off in offs.items():
            await asyncio.sleep(self._for(strike, 2, 4) + extra_s(0.3) if agent in self._fleet.servers else self._for(strike, 0, 1))
            off.__exit__(None, None, None)

    async def _rename(self, strike: Strike, change: Callable[[str], str]) -> None:
        """Only an agent that runs at the end of the round: the cluster cannot know the new name of another one."""
        await asyncio.sleep(SECOND_AFTER_S / self._haste)
        spared = strike.cast.spared
        (agent,) = strike.hit([strike.rng.choice([spared, *(each for each in self._fleet.servers if each.is_on), spared])])
        with agent.off():
            agent.node = change(agent.node)
            await asyncio.sleep(self._for(strike, 0, 2))

    async def _intrude(self, strike: Strike, *, is_clone: bool) -> None:
        """A second machine has the name of a client, or its node ID, or both. It stays until every agent was compared with the truth."""
        fleet = self._fleet
        (original,) = strike.hit([strike.cast.doomed])
        may_rename = is_clone and fleet.mode.security == "open"
        node = strike.rng.choice([original.node, other_name(original.node)]) if may_rename else original.node
        self._let_last(fleet.intruding(original, node, is_clone=is_clone))
        self._history.absences.append(Absence(SPARE, fleet.lan.hosts[SPARE].address, self._history.now_s(), math.inf))
        await self._comparison.beside_intruder(original, self._for(strike, 6, 10))

    # Clocks, and things that hang

    async def _step_clock(self, strike: Strike, agent: Agent, direction: int) -> None:
        strike.hit([agent])
        with strike.hardware_of(agent).clock_ahead(direction * strike.rng.choice(STEPS_S)):
            await self._calls.ask(agent, "PUT", "/v1/kv/under-a-wrong-clock", body=str(strike.began_s).encode())
            await asyncio.sleep(self._for(strike, 0, 6))

    async def _hang_disk(self, strike: Strike, agent: Agent) -> None:
        strike.hit([agent])
        with strike.hardware_of(agent).disk_hanging():
            await asyncio.sleep(self._for(strike, 3, 12))

    async def _hang_leaders_disk(self, strike: Strike) -> None:
        """With the log on etcd, the leader can do its work without its disk."""
        if self._fleet.etcd.members:
            await self._hang_disk(strike, strike.cast.leader)
        else:
            leader = strike.cast.leader
            await self._stall(strike, leader.hardware[leader.location_of("consensus").host].disk_hanging())

    async def _stall(self, strike: Strike, state: AbstractContextManager[object]) -> None:
        """Keeps the leader in a state in which it makes no progress, until another server leads."""
        (stuck,) = strike.hit([strike.cast.leader])
        others = [server for server in self._fleet.servers if server is not stuck]
        with state:
            for other in itertools.cycle(others):
                leader = await self._calls.leader_at(other, self._fleet.servers)
                if leader in others or self._history.now_s() > strike.began_s + STALL_LIMIT_S:
                    break
                await asyncio.sleep(0.5)
            await asyncio.sleep(self._for(strike, 0, 4))
        self._history.stalls.append(Stall(strike.name, stuck.name, strike.began_s, self._history.now_s()))

    # The network

    @contextlib.contextmanager
    def _harming_links(self) -> Generator[None]:
        """The last of two faults repairs the links of both."""
        self._network_faults += 1
        yield
        self._network_faults -= 1
        if not self._network_faults:
            self._fleet.lan.repair_all()

    async def _divide(
        self, strike: Strike, side: Sequence[Machine], cut: Callable[[list[str], list[str]], None], among: Sequence[Machine] = ()
    ) -> None:
        """Cuts the links to the other machines, or to those ``among`` them."""
        with self._harming_links():
            cut(hosts_of(strike.hit(side)), hosts_of(each for each in among or self._fleet.machines if each not in side))
            await asyncio.sleep(self._for(strike, 3, 12))

    async def _split(self, strike: Strike) -> None:
        """Divides the machines into halves. The victims are the half that lacks a majority of the log's copies."""
        fleet = self._fleet
        side = strike.rng.sample(fleet.machines, len(fleet.machines) // 2)
        voters = fleet.etcd.members or fleet.servers
        if sum(voter in side for voter in voters) > len(voters) // 2:
            side = [machine for machine in fleet.machines if machine not in side]
        await self._divide(strike, side, fleet.lan.partition)
        if all(server in side for server in fleet.servers):  # the other half has etcd, but no link to any server
            strike.hit(fleet.machines)

    async def _delay_packets(self, strike: Strike) -> None:
        """Of the leader and others, each for itself."""
        others = strike.rng.sample([each for each in self._fleet.machines if each is not strike.cast.leader], 2)
        with self._harming_links():
            for host in hosts_of(strike.hit([strike.cast.leader, *others])):
                self._fleet.lan.delay(host)
            await asyncio.sleep(self._for(strike, 4, 12))

    async def _lose_packets(self, strike: Strike) -> None:
        """By chance where netem does it; else bursts of loss on some links at a time, over and over."""
        hold_s = self._for(strike, 4, 10)
        if not self._fleet.lan.has_netem:
            await self._cut_and_repair(strike, hold_s, 2)
            return
        with self._harming_links():
            for host in hosts_of(strike.hit(self._fleet.machines)):
                self._fleet.lan.lose(host)
            await asyncio.sleep(hold_s)

    async def _cut_and_repair(self, strike: Strike, seconds: float, cut: int) -> None:
        """Some links are cut at each step, and about a third of all repaired."""
        lan, until = self._fleet.lan, self._history.now_s() + seconds
        names = hosts_of(strike.hit(self._fleet.machines))
        links = [(here, there) for here in names for there in names if here != there]
        with self._harming_links():
            while self._history.now_s() < until:
                for link in strike.rng.sample(links, cut):
                    lan.cut(*link)
                for link in strike.rng.sample(links, len(links) // 3):
                    lan.repair(*link)
                await asyncio.sleep(0.1)

    # Storage

    async def _fill(self, strike: Strike, agents: Sequence[Agent]) -> None:
        with all_of(agent.disk_full() for agent in strike.hit(agents)):
            await asyncio.sleep(self._for(strike, 3, 8))

    async def _fill_etcd(self, strike: Strike) -> None:
        strike.hit(self._fleet.etcd.members)
        await asyncio.to_thread(self._fleet.etcd.fill)
        await asyncio.sleep(self._for(strike, 3, 10))

    async def _flood(self, size_bytes: int) -> None:
        await self._load.flood(int(size_bytes / self._haste**2), FLOOD_LIMIT_S * overload())

    async def _flood_and_restart(self, strike: Strike) -> None:
        await self._flood(FLOOD_BYTES)
        await self._kill(strike, self._fleet.servers, 0, 1)

    async def _flood_without_one(self, strike: Strike) -> None:
        (follower,) = strike.hit([strike.follower_among(self._fleet.servers)])
        with follower.off():
            await self._flood(FLOOD_BYTES)

    async def _put_storage_back(self, strike: Strike) -> None:
        """The clients go on running."""
        await asyncio.sleep(self._for(strike, 1, 6))
        with all_of(machine.off() for machine in strike.hit(self._fleet.storage)):
            await asyncio.sleep(self._for(strike, 1, 3))
            for machine in self._fleet.storage:
                machine.put_data_back()
            self._history.rollbacks.append(Rollback(strike.cast.copied_s, self._history.now_s()))
            for pair in self._fleet.replicas:
                pair.note_rollback(self._history.now_s() - strike.cast.copied_s)
        await self._load.watch_anew()
