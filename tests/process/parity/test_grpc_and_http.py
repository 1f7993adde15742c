"""Direct gRPC has the results, effects and errors of the HTTP API, and its blocking calls and watches miss no change."""

import os
from functools import partial
from random import Random

import pytest

from ..harness.deployment import dev_agent, six_processes
from . import agents, records, scenes
from .ledger import Ledger
from .pairs import acl, admission, agent, catalog, console, keys, operator, queries, sessions
from .run import Run

pytestmark = [pytest.mark.process, pytest.mark.timeout(580)]

SEEDS = [int(seed) for seed in os.environ.get("ROSTRA_PARITY_SEEDS", "2,3,4").split(",")]
DATA = [*catalog.PAIRS, *keys.PAIRS, *sessions.PAIRS, *queries.PAIRS, *console.PAIRS]
FORWARDED = [pair for pair in DATA if pair.method != "CatalogService/ListNodeCoordinates"]
"""Over HTTP, a client agent shows the coordinates from its own gossip."""


@pytest.mark.parametrize("seed", [pytest.param(1, marks=pytest.mark.ci), *SEEDS])
def test_the_same_calls_by_grpc_and_by_http_have_the_same_outcome(seed, tmp_path):
    """Seeds take turns: one process; the same with every field varied in every method; six processes, with data through client agents."""
    random, ledger, is_split = Random(seed), Ledger(), seed % 3 == 0
    run = partial(Run, is_thorough=seed % 3 == 2)
    with agents.with_acls(tmp_path, six_processes if is_split else dev_agent, random, ledger) as servers:
        run(servers, acl.PAIRS, records.reset_acl).play()
        run(servers, operator.PAIRS, records.reset_operator).play()
        with agents.clients_of(tmp_path, servers) as clients:
            scenes.join(servers, clients)
            scenes.default_node_of_a_session(clients)
            if is_split:
                run(clients, FORWARDED, records.reset_data).play()
            scenes.leave(servers, clients)
        run(servers, DATA, records.reset_data).play()
        run(servers, agent.PAIRS, records.reset_agent).play()
        for scene in (scenes.tokens, scenes.refused_entries, scenes.streams, scenes.unrun_checks, scenes.snapshots):
            scene(servers)
    with agents.with_admission(tmp_path, random, ledger) as servers:
        run(servers, admission.PAIRS, records.reset_admission).play()
        scenes.links_and_secrets(servers)
        scenes.known_differences(servers)

    print(ledger.summary())
    problems = [*ledger.mismatches, *ledger.gaps()]
    assert not problems, "\n".join(problems)
