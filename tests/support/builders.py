"""The arguments of the agent's builders, for tests that run services without a process."""

import random

from rostra.agent.context import ProcessContext
from rostra.agent.control import Control
from rostra.agent.node.node import Node
from rostra.agent.node.own import OwnProcess
from rostra.agent.reloading import Reloader
from rostra.agent.supervision import ServiceManager
from rostra.agent.tls.certificates import ProcessCertificates
from rostra.agent.tokens import AgentTokens
from rostra.agent.wiring import Wiring


def context_for(loaded, identity, directory=None, load=None, stop=None, rng=None):
    settings = loaded.settings
    return ProcessContext(
        settings=settings,
        reloader=Reloader(loaded, load, ServiceManager("")),
        identity=identity,
        wiring=Wiring(settings, ProcessCertificates(settings.tls)),
        stop=stop,
        directory=directory,
        tokens=AgentTokens(settings.acl, directory and directory.path) if settings.acl.enabled else None,
        rng=rng or random.Random(),
    )


def own_process(settings, tokens=None, reload=None):
    return OwnProcess(settings, "", tokens, reload=reload, stop=None)


def control_for(process):
    """Returns the control of a node that has no other process."""
    own = own_process(process.settings, process.tokens)
    return Control(process, process.gossip(), Node(own, lambda: [own.describe()], None), None)
