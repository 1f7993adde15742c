"""Gossip timers for tests of failure detection, and readers for an agent's responses."""

_QUICK = '{ gossip_interval = "50ms" probe_interval = "200ms" probe_timeout = "100ms" suspicion_mult = 3 }'
QUICK = (f"-hcl=gossip_lan {_QUICK}", f"-hcl=gossip_wan {_QUICK}")

PATIENT = '-hcl=gossip_lan { probe_interval = "1s" probe_timeout = "900ms" suspicion_mult = 3 }'
"""Where nobody is to be suspected for being slow on a busy machine."""


def try_cli(agent, *arguments):
    """Returns the exit code and all output of a command."""
    done = agent.run(*arguments)
    return done.returncode, done.stdout + done.stderr


def metrics(agent):
    return agent.api.get("/v1/agent/metrics?format=prometheus").raise_for_status().text


def metric(agent, name):
    """Returns a counter of the LAN pool, or 0 before its first event."""
    prefix = f'rostra_gossip_{name}{{group="serf_lan"}} '
    return next((float(line.removeprefix(prefix)) for line in metrics(agent).splitlines() if line.startswith(prefix)), 0.0)


def json(response):
    assert response.status_code == 200, response.text
    return response.json()
