"""Runs the rounds: one or two faults or a scene, each followed by a comparison of every agent with the truth."""

import asyncio
import math
import random
from collections.abc import Sequence

from . import external
from .calls import Calls
from .comparison import AFTER_SPLIT_LIMIT_S, LIMIT_S, Comparison
from .faults import Faults
from .fleet import Fleet
from .history import Absence, Fault, History, Shift
from .load import Load
from .locks import KEPT, holder_in
from .machine import all_of
from .scenes import Scenes
from .schedule import CUT_OFF, FILL_ETCD, LOST_HOST, NETWORK, PUT_BACK, RUNNERS, Round
from .strike import SECOND_AFTER_S, Cast, Strike
from .surroundings import Surroundings


class Nemesis:
    """``haste``: see ``Faults``. ``doing`` names the round, for messages."""

    def __init__(self, fleet: Fleet, history: History, calls: Calls, load: Load, comparison: Comparison, haste: float = 1.0) -> None:
        self._fleet = fleet
        self._history = history
        self._calls = calls
        self._load = load
        self._comparison = comparison
        self._haste = haste
        self.doing = "the start"
        self._faults = Faults(fleet, history, calls, load, comparison, haste)
        self._scenes = Scenes(fleet, history, calls, load, comparison, self._faults)
        self._kinds = {**self._faults.by_name(), **self._scenes.by_name(), **Surroundings(fleet, history, calls).by_name()}

    async def run(self, seed: int, rounds: Sequence[Round]) -> None:
        """What lasts after the last round is not repaired. Raises ``Untrue``."""
        await self._comparison.until_true()
        await self._comparison.until_well()
        for number, names in enumerate(rounds, 1):
            self.doing = f"round {number} ({' + '.join(names)})"
            rng = random.Random(f"{seed} {number}")
            cast = await self._prepare(rng, names)
            strikes = [Strike(name, random.Random(f"{seed} {number} {name}"), cast) for name in names]
            wanting = "it did not heal"
            try:
                async with asyncio.TaskGroup() as tasks:
                    for position, strike in enumerate(strikes):
                        tasks.create_task(self._strike(strike, position * rng.uniform(0, SECOND_AFTER_S) / self._haste))
                if FILL_ETCD in names:  # only now, because it needs every member
                    await asyncio.to_thread(self._fleet.etcd.make_space)
                external.change(self._fleet.services)
                limit_s = AFTER_SPLIT_LIMIT_S if set(names) & {*NETWORK, *CUT_OFF, LOST_HOST, RUNNERS} else LIMIT_S
                wanting = await self._recover(limit_s, is_last=number == len(rounds))
                await self._scenes.compare_external()
            finally:
                self._record(strikes, wanting)
        self.doing = f"the end, after {self.doing}"
        if not self._faults.lasting:
            await self._comparison.until_well()

    async def _prepare(self, rng: random.Random, names: Round) -> Cast:
        """While all is well: moves the load, copies the storage if the round needs that, and then changes instances and tokens."""
        fleet = self._fleet
        groups = [("all", ()), ("the servers", fleet.servers), ("the clients", [*fleet.clients, *fleet.replicas])]
        label, self._load.favourites = rng.choice([*groups, ("one agent", rng.sample(fleet.serving, 1))])
        self._history.shifts.append(Shift(self._history.now_s(), label))
        holder, _ = holder_in(await self._calls.ask(fleet.clients[0], "GET", f"/v1/kv/{KEPT}"))
        holder_first = sorted(fleet.clients, key=lambda client: client.name != holder)
        doomed, spared = rng.choice([holder_first, holder_first, holder_first[::-1]])[:2]
        copied_s = math.nan
        if PUT_BACK in names:
            with all_of(machine.paused() for machine in fleet.storage):
                copied_s = self._history.now_s()
                for machine in fleet.storage:
                    machine.copy_data()
        await self._scenes.deploy(spared)
        await self._load.renew_token()
        await asyncio.sleep(rng.uniform(0.5, 2.0) / self._haste)
        leader = await self._calls.leader_at(fleet.clients[0], fleet.servers) or fleet.servers[0]
        etcd_leader = [await asyncio.to_thread(fleet.etcd.leader)] if fleet.etcd.members else []
        return Cast(leader, etcd_leader, doomed, spared, copied_s)

    async def _strike(self, strike: Strike, after_s: float) -> None:
        await asyncio.sleep(after_s)
        strike.began_s = self._history.now_s()
        await self._kinds[strike.name](strike)
        strike.repaired_s = self._history.now_s()

    async def _recover(self, limit_s: float, *, is_last: bool) -> str:
        wanting = await self._comparison.until_true(limit_s)
        if not self._faults.lasting:
            return wanting
        known_s = self._history.now_s()
        await asyncio.sleep(2.0 / self._haste)
        until_s = math.inf if is_last else self._history.now_s()
        self._history.absences += [
            Absence(agent.name, agent.host.address, known_s, until_s) for agent in self._fleet.all if not agent.is_on
        ]
        if is_last:
            return wanting
        self._faults.repair_lasting()
        return await self._comparison.until_true()

    def _record(self, strikes: Sequence[Strike], wanting: str) -> None:
        now = self._history.now_s()
        self._history.note_pressure()
        for strike in strikes:
            victims = tuple(agent.name for agent in strike.victims)
            self._history.faults.append(Fault(strike.name, victims, min(strike.began_s, now), min(strike.repaired_s, now), now, wanting))
