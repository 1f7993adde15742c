"""The agent process: selects, builds and connects the roles, runs them, and leaves the cluster.

``main``           reads the configuration, runs the process, returns the exit code; with ``banner``, the text at start
``signals``        handlers of SIGINT, SIGTERM, SIGHUP and SIGUSR1
``folder``         the data folder: locks and the node ID
``wiring``         channels between the roles: in this process or to an address
``composition``    builds the roles from the settings; with ``assembly``, the objects that the builders share
``catalog``        builds the catalog role
``answering``      builds the views, and the roles that answer from them: local, dns and gateway
``etcd``           the consensus role with its log on an etcd cluster, and the Raft log that the node had before
``pools``          settings of the gossip role
``dns``            settings of the dns role; with ``workers``, further processes that answer DNS
``gateway``        settings of the gateway; ``rates`` those of the rate limits
``members``        addresses of the servers, from gossip or consensus
``any_catalog``    single requests to the first catalog that answers; with ``in_turn``, which asks one server after the other
``datacenters``    names and views of other datacenters
``server_channel`` the channel on which a client agent forwards the services of the catalog
``snapshots``      backup and restore for the gateway. From the ``current_catalog``, ``keys`` gets its keys, transactions and sessions,
                   ``acl`` the records of access control, ``console`` the data of the web console, and ``queries`` prepared queries
``transactions``   reads the results of a transaction in parts
``parts``          views, server search and metrics port, with the interface of a role
``tokens``         the tokens that the agent acts for
``doors``          the doors of the process, and which services each of them offers; with ``public_door``, the gRPC port for clients
``http_rules``     the rules of the HTTP API at that port; with ``http_counterparts``, the HTTP requests that match each method
``default_token``  calls without a token at that port; ends their streams when the token changes
``door_rights``    asks a catalog about the tokens that call gossip; ``operators_servicer`` passes it those that call consensus
``gossip_servicer``  GossipService for clients: shows what their token may read
``process``        starts all roles in order, runs them, stops them in reverse; with ``open_files``, a warning at the limit
``supervision``    notifies the service manager (systemd)
``control``        what AgentService can do with the process: information, join, leave, reload; with ``host``, facts about the machine
``departure``      how a server leaves Raft without losing a write; with ``neighbours``, which stops the node's other processes
"""
