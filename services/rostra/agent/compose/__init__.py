"""The builders of the services. Each service has a module of the same name, which starts with a ``build`` function.

``composition``  calls the builders in dependency order
``gossip``, ``consensus``, ``catalog``, ``dns``, ``gateway``, ``local``
                 the services
``colocated``    gives the gateway direct access to services in its process; ``gateway_settings`` selects its settings
``views``        the copies of the catalog that dns, the gateway and local read
``node``         what every process has: telemetry, the connection to the node's other processes, and checks of these connections
``replica``      the substitute for gossip in a process without a node
``etcd``         consensus with its log on etcd; ``first_index`` chooses the index at which a new log starts
``admission``    the catalog's admission port and admission settings

A builder is imported at its first use, so that a process loads only its own services.
"""

lazy from rostra.agent.compose import catalog, consensus, dns, gateway, gossip, local, node, replica, views

__all__ = ["catalog", "consensus", "dns", "gateway", "gossip", "local", "node", "replica", "views"]
