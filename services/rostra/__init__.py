"""Service discovery and cluster membership: a Consul-compatible agent as gRPC microservices.

The services, which use each other through the contracts in ``v1``:

``gossip``      members of the cluster, and which of them are alive
``consensus``   the replicated log
``catalog``     nodes, services, checks, keys and tokens: the state machine of the log
``dns``         DNS answers from the catalog
``local``       services and checks of this node
``gateway``     Consul's HTTP API; its process also runs ``xds``, with which any gRPC application finds services

``agent``       runs services in one process
``config``      reads the settings from flags, environment variables and files
``views``       in-memory copies of catalog data, from which the services read
``cli``         the commands
``common``      what all of these share, with ``errors``, ``version`` and ``hidden``, which keeps credentials out of texts
``connecting``  opens a connection to a name, also for the client

For Python applications (docs/reference/python.md says what is public):

``client``      a typed client, also for Consul
``testing``     a pytest plugin: agents, clusters and faults for tests

``extend_path`` finds the packages of the other source roots, ``gateway`` and ``proto``, which have no such file. In an installed rostra,
all packages are in one directory, so no command has to import ``pkgutil``.
"""

import os

from rostra.version import VERSION

__version__ = VERSION

if not os.path.isdir(os.path.join(__path__[0], "v1")):
    from pkgutil import extend_path

    __path__ = extend_path(__path__, __name__)
