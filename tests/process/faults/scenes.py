"""Faults with several steps, in which every process runs and answers can still be wrong.

A scene lasts until the agents have shown what they make of it, and is alone in its round. It ends the run if the comparison fails. Its own
rules only leave their problems in the history.
"""

import asyncio
import contextlib
from collections import Counter
from collections.abc import Awaitable, Callable, Generator, Mapping, Sequence
from typing import Final

from tests.support.pressure import extra_s, stretched

from ..harness.http import Json
from . import access, checks, external, schedule, truth
from .access import FAR, PRIMARY, REPLICATION, SERVICE
from .agent import Agent
from .calls import AFTER_FAILURE_S, Calls
from .comparison import AFTER_SPLIT_LIMIT_S, LIMIT_S, PAUSE_S, WORK_S, Comparison
from .faults import Faults
from .fleet import Fleet
from .history import History, Kind, Rollback
from .jump import JUMPED, long_backup
from .load import REGISTERS, Load
from .machine import Machine, all_of, hosts_of
from .revocation import Revocations
from .services import FIRST_PORT
from .strike import Strike

ADMITS: Final = "the status is not well while a fault makes answers wrong"
ALIKE: Final = "no two serving servers differ"
TAGS_STAY: Final = "accepted tags are not lost"
EXTERNAL: Final = "external nodes have their true status"
STALE_RESPONSES: Final = "replicas without servers give their last answers, and no fresh ones"
JUMP_STAYS: Final = "the jump of a restore survives its leader"
FULL_LIMIT_S: Final = 30.0
"""From the failure of a service until its agent says that etcd does not take the change."""
AFTER_RESTORE_S: Final = 10.0
"""For so long the servers are watched before the operator decides."""
WRITERS: Final = 8
"""At once, so that the batches of the log have several entries."""
MARKER_BYTES: Final = 50_000
ORPHAN_PORT: Final = FIRST_PORT + 2


class Scenes:
    """The load goes on meanwhile."""

    def __init__(self, fleet: Fleet, history: History, calls: Calls, load: Load, comparison: Comparison, faults: Faults) -> None:
        self._fleet = fleet
        self._history = history
        self._calls = calls
        self._load = load
        self._comparison = comparison
        self._faults = faults

    def by_name(self) -> Mapping[str, Callable[[Strike], Awaitable[None]]]:
        return {
            schedule.LEADER_LOSES_AGENTS: lambda it: self._lose_agents(it, it.cast.leader),
            schedule.FOLLOWER_LOSES_AGENTS: lambda it: self._lose_agents(it, it.follower_among(self._fleet.servers)),
            schedule.SERVICE_TOKEN: self._delete_service_token,
            schedule.STARTS_ALONE: self._start_without_servers,
            schedule.RUNNERS: self._lose_runners,
            schedule.FULL_ETCD: self._fail_while_etcd_is_full,
            schedule.RESTORE_ETCD: self._restore_etcd,
            schedule.PASSWORD: self._change_password,
            schedule.TOKEN_SOURCE: lambda it: self._cut_off_source(it, self._copy_a_policy),
            schedule.VIEW_SOURCE: lambda it: self._cut_off_source(it, self._read_a_key),
            schedule.REPLICATION_TOKEN: self._delete_replication_token,
            schedule.REVOCATION: Revocations(self._fleet, self._history, self._calls, self._comparison).play,
            schedule.JUMP: self._kill_during_jump,
            schedule.LOST_HOST: self._lose_host,
            schedule.LONE_REPLICAS: self._cut_off_replicas,
        }

    async def deploy(self, client: Agent, port: int = FIRST_PORT + 1, token: str = "operator") -> None:
        """Gives the client another instance, or takes it away if it has it."""
        services, instance = self._fleet.services, f"{client.name}:{port}"
        if instance in services.deployed:
            await self._insist(client, "PUT", f"/v1/agent/service/deregister/{SERVICE}-{port}", token=token)
        else:
            await self._insist(client, "PUT", "/v1/agent/service/register", services.definition(client.name, port), token)
        services.deployed ^= {instance}

    # External nodes

    async def compare_external(self) -> dict[str, int]:
        """Waits until the catalog has their true status. Returns the indexes of the checks that never fail."""
        steady: dict[str, int] = {}

        async def is_wrong() -> str:
            response = await self._calls.ask(self._fleet.living[0], "GET", external.HEALTH)
            steady.update(external.steady_in(response.body or ()))
            return response.problem or external.wrong_in(response.body, self._fleet.services)

        if self._fleet.has_runners:
            await self._judge(EXTERNAL, is_wrong, LIMIT_S)
        return steady

    async def _lose_runners(self, strike: Strike) -> None:
        """Nodes of both runners change each time. The runner that is cut off also sees all its checks fail, and must never write that."""
        fleet, services = self._fleet, self._fleet.services
        dead, cut_off = strike.hit([strike.cast.doomed, strike.cast.spared])
        before = await self.compare_external()

        async def is_alive() -> str:
            response = await self._calls.ask(dead, "GET", "/v1/health/state/any")
            return response.problem or (
                f"{cut_off.node} has not failed" if cut_off.node.lower() in truth.passing_in(response.body).split() else ""
            )

        with dead.off():
            external.change(services)
            await self.compare_external()
        await self._comparison.until_true()
        fleet.lan.partition([cut_off.name], hosts_of(each for each in fleet.everywhere if each is not cut_off))
        services.cut_off_runners |= {cut_off.host.address, cut_off.host.client_address}
        external.change(services)
        await self._demand(is_alive)
        await self.compare_external()
        services.cut_off_runners.clear()
        fleet.lan.repair_all()
        await self._comparison.until_true(AFTER_SPLIT_LIMIT_S)
        if (after := await self.compare_external()) != before:
            self._history.findings[EXTERNAL].append(f"checks that never failed were written: their indexes went from {before} to {after}")

    # Servers that are cut off

    async def _lose_agents(self, strike: Strike, server: Agent) -> None:
        """It still reaches etcd, if the log is there."""
        with self._cut_off(strike, server, self._fleet.everywhere):
            await self._comparison.until_true()
            await self._expect_trouble([server])

    async def _cut_off_source(self, strike: Strike, send: Callable[[str], Awaitable[None]]) -> None:
        """A server loses its own datacenter, and keeps the other one. Then tokens and instances change. No API names the server that a
        stream of the second datacenter comes from, so ``send`` sends a large text through that stream, and the bytes are counted."""

        def count() -> Counter[str]:
            return sum((location.host.received_bytes() for location in self._fleet.far[0].locations), Counter())

        before = count()
        await send(strike.rng.randbytes(MARKER_BYTES).hex())
        received = count() - before
        source = max(self._fleet.servers, key=lambda server: received[server.server_address])
        with self._cut_off(strike, source, self._fleet.machines):
            await self._delete_a_token()
            await self.deploy(strike.cast.spared)
            await self._comparison.until_true()
            await self._expect_trouble([source])

    @contextlib.contextmanager
    def _cut_off(self, strike: Strike, server: Agent, others: Sequence[Machine]) -> Generator[None]:
        strike.hit([server])
        self._fleet.lan.partition(hosts_of([server]), hosts_of(each for each in others if each is not server))
        with self._comparison.without(server, is_reachable=False):
            yield
        self._fleet.lan.repair_all()

    async def _copy_a_policy(self, text: str) -> None:
        name = f"marker-{text[:8]}"
        await self._create("policy", {"Name": name, "Rules": f"# {text}\n"})

        async def is_missing() -> str:
            response = await self._calls.ask(self._fleet.far[0], "GET", "/v1/acl/policies", "operator", is_local=True)
            return response.problem or ("" if any(policy["Name"] == name for policy in response.body) else "a new policy is not copied")

        await self._demand(is_missing)

    async def _read_a_key(self, text: str) -> None:
        """The client reads keys on the stream of its views."""
        await self._insist(self._fleet.servers[0], "PUT", "/v1/kv/marker", text.encode())
        await self._insist(self._fleet.far[1], "GET", "/v1/kv/marker")

    # Split servers and replicas

    async def _lose_host(self, strike: Strike) -> None:
        """One of ``HOSTS`` hits the leader, and lasts while tokens and instances change. Its node lives as long as its gossip runs."""
        (server,) = strike.hit([strike.cast.leader])
        fault = strike.rng.choice(list(schedule.HOSTS))
        strike.name += f": {fault}"
        way, role = schedule.HOSTS[fault]
        has_gossip = role != "gossip" or way == schedule.PART_HOST
        with self._faults.host_lost(server, fault), self._comparison.without(server, is_reachable=has_gossip):
            await self._delete_a_token()
            await self.deploy(strike.cast.spared)
            await self._comparison.until_true()
            await self._expect_trouble([strike.cast.spared, *([server] if has_gossip else [])])

    async def _cut_off_replicas(self, strike: Strike) -> None:
        """Two replicas lose all servers while tokens and instances change. They must catch up afterwards."""
        pair = strike.rng.choice(self._fleet.replicas)
        health = f"/v1/health/service/{SERVICE}"
        addresses = " ".join(sorted(client.host.address for client in self._fleet.clients))

        async def is_wrong() -> str:
            stale, fresh = [await self._calls.ask(pair, "GET", path) for path in (f"{health}?stale", health)]
            seen = {
                "DNS": "".join(await self._calls.look_up(pair, "A")),
                "a stale read": stale.problem or " ".join(sorted({entry["Node"]["Address"] for entry in stale.body})),
                "a default read": "refused" if checks.CLEAR.match(fresh.problem) else fresh.problem or "answered",
            }
            expected = {"DNS": {addresses}, "a stale read": {addresses}, "a default read": {"refused"}}
            return "; ".join(checks.differences(pair.name, expected, seen))

        with self._cut_off(strike, pair, self._fleet.machines):
            await self.deploy(strike.cast.spared)
            await asyncio.gather(self._delete_a_token(), self._expect_trouble([pair]), self._judge(STALE_RESPONSES, is_wrong, WORK_S))

    # Tokens

    async def _delete_service_token(self, strike: Strike) -> None:
        """An instance has a token of its own. That is deleted, and then the instance fails."""
        services, name = self._fleet.services, f"orphan-{strike.rng.getrandbits(32)}"
        instance = f"{strike.cast.spared.name}:{ORPHAN_PORT}"
        if self._fleet.has_acl:
            await self._create("token", access.service_token(name))
        await self.deploy(strike.cast.spared, ORPHAN_PORT, name)
        await self._comparison.until_true()
        if self._fleet.has_acl:
            await self._delete_token(name)
        services.orphaned.add(instance)
        with services.failure_of(instance):
            await self._comparison.until_true()
            await self.deploy(strike.cast.spared, ORPHAN_PORT)
        services.orphaned.remove(instance)

    async def _delete_replication_token(self, strike: Strike) -> None:
        """The second datacenter no longer learns that tokens are deleted."""
        await self._delete_token(REPLICATION)
        await self._delete_a_token()
        await self._expect_trouble(strike.hit(self._fleet.far))
        await self._create("token", access.replication_token())

    async def _delete_a_token(self) -> None:
        """One of the load, which every agent knows."""
        since_s = self._history.now_s()

        async def renew() -> str:
            await self._load.renew_token()
            is_done = any(call.is_certain and not call.value and call.began_s > since_s for call in self._history.of(Kind.TOKEN))
            return "" if is_done else "no token could be deleted"

        await self._demand(renew)

    async def _start_without_servers(self, strike: Strike) -> None:
        """The client accepts new tags, restarts, and is asked with a valid token. Only then the servers return."""
        fleet, client = self._fleet, strike.cast.spared
        strike.hit([*fleet.servers, client])

        async def announce(role: str) -> None:
            await self._insist(client, "PUT", "/v1/agent/service/register", {"Name": "db", "Tags": [role], "EnableTagOverride": True})

        async def lacks(role: str) -> str:
            response = await self._calls.ask(client, "GET", "/v1/catalog/service/db")
            tags = [entry["ServiceTags"] for entry in response.body or ()]
            return response.problem or (
                "" if tags == [[role]] else f"{client.name} has accepted the tag {role}, but the catalog has {tags}"
            )

        async def is_silent() -> str:
            call, _ = await self._calls.read(Kind.READ, client, REGISTERS[0])
            return "" if call.problem[:1].isdigit() else f"{call} is no error of the agent"

        await announce("replica")
        await self._judge(TAGS_STAY, lambda: lacks("replica"), LIMIT_S)
        with all_of(server.off() for server in fleet.servers):
            await announce("primary")
            with client.off():
                pass
            await self._demand(is_silent)
        await self._judge(TAGS_STAY, lambda: lacks("primary"), LIMIT_S)
        await self._insist(client, "PUT", "/v1/agent/service/deregister/db")

    async def _kill_during_jump(self, strike: Strike) -> None:
        """The leader dies as soon as it has jumped, so nothing is restored, and all rules of the load hold across the jump."""
        (leader,) = strike.hit([strike.cast.leader])

        async def write(agent: Agent) -> int:
            await self._insist(agent, "PUT", "/v1/kv/jump", str(self._history.now_s()).encode())
            return (await self._calls.ask(agent, "GET", "/v1/kv/jump", "operator")).index

        async def is_low(agent: Agent) -> str:
            index = await write(agent)
            return "" if index > lost_index else f"{agent.name} has the index {index}, and the backup {lost_index}"

        lost_index, jumps = await write(leader) + 10**6, leader.output.count(JUMPED)
        file = await asyncio.to_thread(long_backup, lost_index)
        restore = asyncio.create_task(self._calls.ask(leader, "PUT", "/v1/snapshot", "operator", file, stretched(LIMIT_S)))
        while leader.output.count(JUMPED) == jumps:
            assert not restore.done(), f"no jump: {restore.result()}"
            await asyncio.sleep(0.005)
        with leader.off():
            assert (await restore).problem, "the restore was complete before the leader died"
        await self._comparison.until_true()
        for agent in self._fleet.serving:
            await self._judge(JUMP_STAYS, lambda agent=agent: is_low(agent), LIMIT_S)

    # etcd

    async def _fail_while_etcd_is_full(self, strike: Strike) -> None:
        fleet = self._fleet
        strike.hit(fleet.etcd.members)
        await asyncio.to_thread(fleet.etcd.fill_surely)
        with fleet.services.failure_of(f"{strike.cast.spared.name}:{FIRST_PORT}"):
            await self._expect_trouble([strike.cast.spared], "etcd", FULL_LIMIT_S)
            await asyncio.to_thread(fleet.etcd.make_space)
            await self._comparison.until_true()

    async def _change_password(self, strike: Strike) -> None:
        """The operator reloads every server but the leader."""
        fleet, (leader,) = self._fleet, strike.hit([strike.cast.leader])
        await asyncio.to_thread(fleet.etcd.change_password)
        for server in fleet.on_etcd:
            if server is not leader:
                server.reload()
        with self._comparison.without(leader, is_reachable=True):
            await self._expect_trouble([leader], "etcd")
            await self._comparison.until_true()
        leader.reload()

    async def _restore_etcd(self, strike: Strike) -> None:
        """The servers go on running. One is restarted, and gets more writes than were lost. Then the operator follows the guide."""
        fleet, history = self._fleet, self._history
        strike.hit(fleet.storage)
        with all_of(server.paused() for server in fleet.on_etcd):  # so that each write is clearly before or after the snapshot
            copied_s = history.now_s()
            fleet.etcd.save()
        await asyncio.gather(*(self._load.register_at(strike.cast.leader) for _ in range(strike.rng.randint(5, 20))))
        with all_of(member.off() for member in fleet.etcd.members):
            await asyncio.sleep(PAUSE_S)
            fleet.etcd.restore()
            history.rollbacks.append(Rollback(copied_s, history.now_s()))
        await self._load.watch_anew()
        await self._expect_trouble(fleet.servers, "etcd")
        with (restarted := strike.rng.choice(fleet.servers)).off():
            pass
        await self._watch_servers_beside(restarted)
        for datacenter in (PRIMARY, FAR)[: fleet.mode.datacenters]:
            await asyncio.to_thread(fleet.etcd.accept_restore, datacenter)
        await self._load.watch_anew()

    async def _watch_servers_beside(self, restarted: Agent) -> None:
        """A server may refuse to answer. If it answers, it has every write since the restore, and none that was rolled back."""
        history, problems = self._history, self._history.findings.setdefault(ALIKE, [])
        until_s = history.now_s() + AFTER_RESTORE_S + extra_s(2.0)

        async def write() -> None:
            written = 0
            while written < 15 and history.now_s() < until_s:
                written += await self._load.register_at(restarted)

        async def read(server: Agent) -> None:
            while (asked_s := history.now_s()) < until_s:
                response = await self._calls.ask(server, "GET", "/v1/catalog/nodes?consistent", within_s=3.0)
                if not response.problem:
                    nodes = {server.name: {node["Node"] for node in response.body}}
                    problems.extend(checks.nothing_acknowledged_is_lost(history, nodes, asked_s)[:1])
                await asyncio.sleep(PAUSE_S)

        await asyncio.gather(*(write() for _ in range(WRITERS)), *map(read, self._fleet.servers))

    # Rules and requests

    async def _expect_trouble(self, agents: Sequence[Agent], word: str = "", limit_s: float = checks.WRONG_S) -> None:
        """The status of each agent must say that it is not well, with this word."""

        async def denies(agent: Agent) -> str:
            said = await self._calls.status(agent)
            return "" if truth.admits(said, word) else f"the status at {agent.name} is {said!r}{word and f', and must name {word}'}"

        await asyncio.gather(*(self._judge(ADMITS, lambda agent=agent: denies(agent), limit_s) for agent in agents))

    async def _judge(self, rule: str, find_problem: Callable[[], Awaitable[str]], limit_s: float) -> None:
        began_s, problems = self._history.now_s(), self._history.findings.setdefault(rule, [])
        if problem := await self._wait(find_problem, limit_s):
            problems.append(f"from {began_s:.2f} to {self._history.now_s():.2f} s: {problem}")

    async def _demand(self, find_problem: Callable[[], Awaitable[str]]) -> None:
        """For a step without which the scene cannot go on."""
        problem = await self._wait(find_problem, LIMIT_S)
        assert not problem, problem

    async def _wait(self, find_problem: Callable[[], Awaitable[str]], limit_s: float) -> str:
        """Polls until there is no problem. Returns the last one if the time is over, which takes longer on an overrun machine."""
        began_s = self._history.now_s()
        while (problem := await find_problem()) and self._history.now_s() < began_s + limit_s + extra_s(WORK_S):  # noqa: ASYNC110
            await asyncio.sleep(PAUSE_S)
        return problem

    async def _create(self, kind: str, body: Json) -> None:
        await self._insist(self._fleet.servers[0], "PUT", f"/v1/acl/{kind}", body, done="already")

    async def _delete_token(self, name: str) -> None:
        await self._insist(self._fleet.servers[0], "DELETE", f"/v1/acl/token/{access.accessor_of(name)}")

    async def _insist(self, agent: Agent, method: str, path: str, body: Json = b"", token: str = "operator", done: str = "") -> None:
        """Repeats a request after errors that clients repeat. An earlier attempt may have succeeded: then a later one gets 404, or an
        error with the word ``done``."""
        until_s, is_repeated = self._history.now_s() + stretched(WORK_S), False
        while (response := await self._calls.ask(agent, method, path, token, body)).problem:
            if is_repeated and (response.status == 404 or (done and done in response.problem)):
                break
            assert response.status not in (400, 403, 404), f"{path} at {agent.name}: {response.problem}"
            assert self._history.now_s() < until_s, f"{path} at {agent.name}: {response.problem}"
            is_repeated = True
            await asyncio.sleep(AFTER_FAILURE_S)
