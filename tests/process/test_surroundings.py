"""Three servers and two clients, with a lock, watches and steady DNS, while their surroundings hang.

With ``TESTS_FULL_SIZE=1``, each trouble lasts a minute, and then all connections are idle for a minute. Otherwise the troubles are short,
and pass while the watches are idle: the firewall's limit cannot be shortened.
"""

import asyncio
import contextlib
import itertools
import socket

import dns.message
import pytest

from tests.process.harness.defaults import SOON_S
from tests.support.sizes import IS_FULL, sized
from tests.support.waiting import eventually

from .faults.access import SERVICE
from .faults.calls import Calls
from .faults.fleet import Fleet
from .faults.history import History
from .faults.mode import Mode
from .faults.subject import other_rostra
from .faults.surroundings import FIREWALL_LIMIT_S, HANG_S, UNNOTICED, Surroundings, reason_against

TROUBLE_S = sized(HANG_S, full=60.0)
RECURSOR_PORTS = (5301, 5302)
OUTSIDE_QUESTIONS_PER_S = 400
"""Each waits 2 s for each recursor, so together they would take all of an agent's 1,024 slots."""

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]


def test_no_program_notices_unread_logs_a_frozen_disk_silent_recursors_or_a_firewall_that_forgets(tmp_path):
    if reason := reason_against():
        pytest.skip(reason)
    fleet = Fleet(Mode("raft", "open", 1, 1), tmp_path, other_rostra(), has_volumes=True)
    fleet.more_flags += [f"-recursor={fleet.lan.own_address}:{port}" for port in RECURSOR_PORTS]
    with fleet.running():
        eventually(lambda: is_whole(fleet), SOON_S, "every agent knows all nodes and both instances")
        holder = fleet.clients[0]
        session = holder.operate("PUT", "/v1/session/create").json()["ID"]
        assert holder.operate("PUT", f"/v1/kv/lock?acquire={session}").json()

        problems = asyncio.run(play(fleet, holder))

        assert not problems, "\n".join(problems)
        assert holder.operate("GET", "/v1/kv/lock?consistent").json()[0].get("Session") == session
        for agent in fleet.all:
            agent.supervise()


def is_whole(fleet):
    for agent in fleet.all:
        passing = [check["CheckID"] for check in agent.operate("GET", "/v1/health/state/passing").json()]
        assert passing.count("serfHealth") == len(fleet.all)
        assert len(agent.operate("GET", f"/v1/health/service/{SERVICE}?passing&stale").json()) == len(fleet.clients)
    return True


async def play(fleet, holder):
    """Returns what programs have noticed."""
    history = History()
    with contextlib.closing(Calls(history)) as calls:
        surroundings = Surroundings(fleet, history, calls)

        async def troubles():
            await surroundings.leave_logs_unread(fleet.all, TROUBLE_S)
            await surroundings.freeze_disks([holder], TROUBLE_S)
            async with asking_silent_recursors(fleet, holder):
                await surroundings.ask_names("the recursors are silent", TROUBLE_S)

        async with surroundings.no_node_failing("from first to last"):
            if IS_FULL:
                await troubles()
                woken_s = await surroundings.idle_behind_firewall(TROUBLE_S)
            else:
                woken_s, _ = await asyncio.gather(surroundings.idle_behind_firewall(FIREWALL_LIMIT_S), troubles())
    print(f"From the start of the write until the last watch had it: {woken_s:.3f} s")
    return history.findings[UNNOTICED]


@contextlib.asynccontextmanager
async def asking_silent_recursors(fleet, agent):
    """Asks the agent for outside names, which its recursors take and never answer."""

    async def ask(asker):
        clock = asyncio.get_running_loop().time
        began_s = clock()
        for number in itertools.count():
            asker.sendto(dns.message.make_query(f"name-{number}.test.", "A").to_wire(), (agent.host.client_address, 8600))
            # At most twice the rate after a delay: a burst would overflow the agent's socket.
            await asyncio.sleep(max(began_s + number / OUTSIDE_QUESTIONS_PER_S - clock(), 0.5 / OUTSIDE_QUESTIONS_PER_S))

    with contextlib.ExitStack() as stack:
        asker, *recursors = (stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)) for _ in range(1 + len(RECURSOR_PORTS)))
        for recursor, port in zip(recursors, RECURSOR_PORTS, strict=True):
            recursor.bind((fleet.lan.own_address, port))
        async with asyncio.TaskGroup() as tasks:
            asking = tasks.create_task(ask(asker))
            yield
            asking.cancel()
        assert all(recursor.recv(512, socket.MSG_DONTWAIT) for recursor in recursors)
